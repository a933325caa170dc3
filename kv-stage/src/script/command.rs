//! Parses the commands that act on a figure's simulated cluster at once, such as `power n1` or `phone: save eggs`.
//! Scripts contain them, and the page sends the same ones when the reader clicks. `Stage::act` carries them out.
//!
//! A [`Rule`] is a safeguard of the core that can be switched off, such as pre-vote. A *twin* is a copy of the cluster
//! that gets the same commands under other sliders or rules, for comparison.
//!
//! `docs/lessons.md` lists all commands. Those that take time are in [`super::instruction`].

use kv_core::model::Keyspace;
use kv_core::model::time::Micros;
use kv_sim::ActionRefused;
use kv_sim::action::command::{duration, node_of, number, words};
use kv_sim::config::refuse;

use crate::run::rules::Rule;
use crate::run::setup::FRAME;
use crate::run::{ApplicationCall, Extra, Fault, Order, SliderDefinition};
use crate::scene::View;
use crate::words::{after_first_word, first_word, pairs};

/// The most keys that one `load` writes.
pub(crate) const KEYS_MAX: u32 = 2_000;
/// The size of the largest value that `load` writes.
const BYTES_MAX: usize = 8_000;

/// The range of the command `speed`, in percent of real time.
const SPEED_PERCENT_MIN: u64 = 10;
const SPEED_PERCENT_MAX: u64 = 150_000;

/// A parsed command. A `u16` is the index of a node.
pub(crate) enum Command<'a> {
    /// A client, and what it asks for.
    Request(&'a str, &'a str),
    /// A client, and what it should do by itself from now on, as in `Ann: count 20`.
    Order(&'a str, Order),
    /// Starts a twin in which these sliders have these values.
    Twin(Vec<(&'static SliderDefinition, u64)>),
    /// Starts a twin that has all rules.
    TwinWithRules,
    /// Shows the measurement with this name, such as `waiting`, above the cluster.
    Compare(&'a str),
    /// Switches these rules of the core off, and all others on.
    Without(Vec<&'static Rule>),

    /// Chooses the keys that are shown.
    Show(Keyspace, Vec<String>),
    /// Chooses what else is drawn.
    With(Vec<Extra>),
    /// Chooses the sliders below the stage.
    Sliders(Vec<String>),
    /// Chooses the diagram, and the node that it is about.
    View(Option<(View, u16)>),
    /// Sets how much simulated time passes in one frame of the animation, while nothing slows the animation down.
    Speed(Micros),
    /// Keeps clients from moving to another node when theirs is down.
    ClientsStay,
    /// Clients with their nodes, such as `phone@n2`.
    Clients(Vec<(String, u16)>),
    /// Lets the client with this name read all the time.
    Repeat(String),
    /// Stops the node if it runs, and starts it otherwise.
    Power(u16),
    /// Cuts or repairs the cable between two nodes.
    Toggle(u16, u16),
    /// Lets the node's election timer run out.
    TimeOut(u16),
    /// Moves a slider, unless the reader has pinned it to a value.
    Slide(&'static SliderDefinition, u64),
    /// Makes a change that lasts until [`Self::Undo`].
    Temporarily(Temporary),
    /// Ends the latest temporary change, as far as nobody else has changed the same things since.
    Undo,
    /// Changes settings, given as names and values, on all nodes.
    SetAll(Vec<(&'a str, &'a str)>),
    /// Writes `keys` new keys with values of `bytes` bytes. If there is an `owner`, all keys belong to that node.
    Load {
        owner: Option<u16>,
        keys: u32,
        bytes: usize,
    },
    /// Writes each key of the generated background traffic once.
    LoadAll,
    /// Gives the version vectors in the partition of each shown key the counters of this many former servers.
    Inherit(u8),
    /// Sends one batch of `eventual` to a node. It has a value for each key that is shown.
    Batch(u16, Vec<String>),
    /// The words after `kv`, for the command line.
    Typed(&'a str),
    /// What an application asks of a node.
    Call(Box<ApplicationCall>),
    /// Reads the latest keys that `load` has written to the node.
    Reread(u16),
    /// Writes new keys until the node's memtable is full.
    Flush(u16),
    /// Lets the node merge its tables now.
    Compact(u16),
    /// A node, a fault, and maybe the file that it hits.
    Inject(u16, &'static Fault, Option<&'a str>),
    /// Ends the faults of the node's clock and disk.
    Repair(u16),
    RepairEverything,
    /// Follows the next heartbeat of this node as gossip spreads it.
    News(u16),
    /// Removes the node from the cluster, and then switches it off.
    Dismiss(u16),
    /// Changes the number of shards.
    Reshard(u32),
    /// Divides the nodes into regions, given as pairs such as `east=n1-n2`.
    Regions(&'a str),
    /// Sets the latency between two regions.
    Distance((&'a str, &'a str), Micros),
    /// An action of the simulator. It stays a text, because its defaults come from the cluster that carries it out.
    Action(&'a str),
    /// An action of the simulator that names a message by its number. Unlike an `Action`, it is not passed on to the
    /// twin, where that number belongs to another message.
    OnMessage(&'a str),
}

/// A change that the command `temporarily` can make.
#[derive(Clone, Copy)]
pub(crate) enum Temporary {
    /// Moves the slider of a setting.
    Slide(&'static SliderDefinition, u64),
    /// Freezes a node.
    Pause(u16),
    /// Cuts all cables of a node.
    CutOff(u16),
    /// Cuts the cable between two nodes, in both directions.
    CutCable(u16, u16),
}

impl Temporary {
    fn parse(arguments: &[&str]) -> Result<Self, ActionRefused> {
        Ok(match arguments {
            ["slide", slider, value] => {
                Self::Slide(SliderDefinition::named(slider)?, number(value)?)
            }
            ["pause", node] => Self::Pause(node_of(node)?),
            ["partition", node] => Self::CutOff(node_of(node)?),
            ["cut", one, other] => Self::CutCable(node_of(one)?, node_of(other)?),
            _ => {
                return refuse(
                    "`temporarily` takes slide, pause, partition or cut, as in `temporarily pause n2`",
                );
            }
        })
    }
}

impl<'a> Command<'a> {
    /// Parses one line. A line that matches no command here is left to the simulator, as an [`Self::Action`].
    pub(crate) fn parse(line: &'a str) -> Result<Self, ActionRefused> {
        let (word, rest) = first_word(line);
        // A first word with a colon names a client, as in `phone: save eggs`.
        if let Some(client) = word.strip_suffix(':') {
            return Ok(match Order::parse(rest)? {
                Some(order) => Self::Order(client, order),
                None => Self::Request(client, rest),
            });
        }

        let arguments: Vec<&str> = rest.split_whitespace().collect();
        Ok(match (word, arguments.as_slice()) {
            ("twin", ["rules"]) => Self::TwinWithRules,
            // One or two sliders, each followed by its value.
            ("twin", [_, _] | [_, _, _, _]) => {
                let mut sliders = Vec::new();
                for pair in arguments.chunks(2) {
                    sliders.push((SliderDefinition::named(pair[0])?, number(pair[1])?));
                }
                Self::Twin(sliders)
            }
            ("without", rules) => {
                Self::Without(rules.iter().map(|rule| Rule::named(rule)).collect::<Result<_, _>>()?)
            }

            ("compare", [quantity]) => Self::Compare(quantity),
            ("show" | "with" | "sliders" | "view" | "speed" | "clients" | "repeat", _) => {
                Self::parse_setup(word, rest)?
            }
            ("power", [node]) => Self::Power(node_of(node)?),
            ("toggle", [one, other]) => Self::Toggle(node_of(one)?, node_of(other)?),
            ("time_out", [node]) => Self::TimeOut(node_of(node)?),
            ("slide", [slider, value]) => {
                Self::Slide(SliderDefinition::named(slider)?, number(value)?)
            }
            ("temporarily", change) => Self::Temporarily(Temporary::parse(change)?),
            ("undo", []) => Self::Undo,
            ("inherit", [servers]) => Self::Inherit(number(servers)?),
            ("set", ["all", ..]) => Self::SetAll(pairs(after_first_word(rest))?),
            ("kv", _) => Self::Typed(rest),
            ("call", _) => Self::Call(Box::new(ApplicationCall::parse(rest)?)),
            ("batch", [node, values @ ..]) => {
                Self::Batch(node_of(node)?, values.iter().map(|value| (*value).into()).collect())
            }
            ("load", ["all"]) => Self::LoadAll,
            ("load", [node, keys, size @ ..]) => Self::parse_load(node, number(keys)?, size)?,
            ("reread", [node]) => Self::Reread(node_of(node)?),
            ("flush", [node]) => Self::Flush(node_of(node)?),
            ("compact", [node]) => Self::Compact(node_of(node)?),
            ("inject", [node, fault, file @ ..]) => {
                Self::Inject(node_of(node)?, Fault::named(fault)?, file.first().copied())
            }
            ("repair", [node]) => Self::Repair(node_of(node)?),
            ("repair", []) => Self::RepairEverything,
            ("news", [node]) => Self::News(node_of(node)?),
            ("dismiss", [node]) => Self::Dismiss(node_of(node)?),
            ("reshard", [shards]) => Self::Reshard(number(shards)?),
            ("regions", _) => Self::Regions(rest),
            ("distance", [one, other, latency]) => Self::Distance((one, other), duration(latency)?),
            ("lose" | "delay" | "reschedule", _) => Self::OnMessage(line),
            _ => Self::Action(line),
        })
    }

    /// Reads a command that sets the figure up. Its arguments may be quoted.
    fn parse_setup(word: &str, rest: &str) -> Result<Self, ActionRefused> {
        let texts: Vec<String> = words(rest)?.into_iter().map(|word| word.text).collect();
        let arguments: Vec<&str> = texts.iter().map(String::as_str).collect();

        Ok(match (word, arguments.as_slice()) {
            ("show", ["strong", _, ..]) => Self::Show(Keyspace::Strong, texts[1..].into()),
            ("show", ["causal", _, ..]) => Self::Show(Keyspace::Causal, texts[1..].into()),
            ("show", ["eventual", _, ..]) => Self::Show(Keyspace::Eventual, texts[1..].into()),
            ("show", _) => Self::Show(Keyspace::Eventual, texts),
            ("with", extras) => Self::With(
                extras.iter().map(|extra| Extra::parse(extra)).collect::<Result<_, _>>()?,
            ),
            ("sliders", names) => {
                // Only check the names: an unknown one is an error.
                for name in names {
                    SliderDefinition::named(name)?;
                }
                Self::Sliders(texts)
            }
            ("view", []) => Self::View(None),
            ("view", [view]) => {
                let first_node = 0;
                Self::View(Some((View::parse(view)?, first_node)))
            }
            ("view", [view, node]) => Self::View(Some((View::parse(view)?, node_of(node)?))),
            ("speed", [percent]) => {
                let percent: u64 = number(percent.trim_end_matches('%'))?;
                let percent = percent.clamp(SPEED_PERCENT_MIN, SPEED_PERCENT_MAX);
                // `FRAME` is the real time of one frame, so at 100 % the simulation keeps pace with real time.
                Self::Speed(Micros(FRAME.0 * percent / 100))
            }
            ("clients", ["stay"]) => Self::ClientsStay,
            ("clients", clients) => {
                let mut places = Vec::new();
                for place in clients {
                    // A client without `@` uses the first node.
                    let (client, node) = place.split_once('@').unwrap_or((place, "n1"));
                    places.push((client.into(), node_of(node)?));
                }
                Self::Clients(places)
            }
            ("repeat", [client]) => Self::Repeat((*client).into()),
            _ => return refuse(format!("the arguments of {word} are wrong")),
        })
    }

    /// Reads the arguments of `load n1 1000` or `load any 50 bytes=4000`. Without a size, values are not padded.
    fn parse_load(node: &str, keys: u32, size: &[&str]) -> Result<Self, ActionRefused> {
        let owner = if node == "any" { None } else { Some(node_of(node)?) };
        let bytes: usize = match size {
            [] => 0,
            [pair] if pair.starts_with("bytes=") => number(&pair["bytes=".len()..])?,
            _ => return refuse("the arguments of load are wrong"),
        };

        if keys > KEYS_MAX || bytes > BYTES_MAX {
            return refuse(format!("load writes at most {KEYS_MAX} keys of {BYTES_MAX} bytes"));
        }
        Ok(Self::Load { owner, keys, bytes })
    }
}
