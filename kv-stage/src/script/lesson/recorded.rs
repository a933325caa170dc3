//! Parses the *recorded run* in a step of a lesson: commands and captions of the author, which play by themselves.
//!
//! `at 3s crash n1` gives a command, `at 4s say Watch n2.` shows a caption, and `at 9s end` sets the length.
//! `at 4s open merkle n2` opens a diagram with the caption of that time, and `at 4s open nothing` closes it.
//! `pin read_quorum 2` pins a slider to a value from the beginning. `pin twin read_quorum 1` adds a *twin*: a second
//! cluster that gets the same commands, but has this value.
//!
//! The times count frames of the animation, and not simulated time. The commands are replayed exactly like those of a
//! reader who rewinds, so the page shows the very run that the author saw.

use kv_sim::ActionRefused;
use kv_sim::action::command::{node_of, number};
use kv_sim::config::refuse;

use super::Line;
use crate::run::Pin;
use crate::scene::{Caption, CaptionView, Focus, View};
use crate::words::{first_word, name, pairs};

const FRAMES_PER_SECOND: u32 = 60;
/// The longest recorded run: a day.
const SECONDS_MAX: u32 = 86_400;
const CAPTIONS_MAX: usize = 100;

/// What the author of a step has done and said in it.
#[derive(Clone, Default)]
pub(crate) struct Recorded {
    /// The sliders that are pinned from the beginning.
    pub(crate) pins: Vec<Pin>,
    /// The slider in which the twin differs, with the twin's value. `None` if there is no twin.
    pub(crate) twin: Option<Pin>,
    /// The commands, in the order of their frames.
    pub(crate) commands: Vec<Cue>,
    /// The captions, in the order of their frames. A frame has at most one.
    pub(crate) captions: Vec<Caption>,
    /// The last frame.
    pub(crate) length: u32,
}

/// A command, and the frame at which it is due.
#[derive(Clone)]
pub(crate) struct Cue {
    pub(crate) frame: u32,
    pub(crate) line: Line,
}

impl Recorded {
    /// Reads what follows `at`.
    pub(super) fn add_cue(&mut self, text: &str, line_number: u32) -> Result<(), ActionRefused> {
        let (time, command) = first_word(text);
        let frame = frame_of(time)?;
        self.length = self.length.max(frame);

        match first_word(command) {
            // `end` only extends the length, which was done above.
            ("end", "") => {}
            ("" | "say", "") => {
                return refuse("`at` needs a command or a caption, as in `at 2s say Watch n1.`");
            }
            ("say", _) if self.captions.len() == CAPTIONS_MAX => {
                return refuse(format!("a step can have at most {CAPTIONS_MAX} captions"));
            }
            ("say", _) if self.captions.iter().any(|caption| caption.frame == frame) => {
                return refuse(format!("there is already a caption at {time}"));
            }
            ("say", text) => {
                let caption = Caption { frame, text: text.into(), view: CaptionView::Unchanged };
                let place = self.captions.partition_point(|earlier| earlier.frame < frame);
                self.captions.insert(place, caption);
            }
            ("open", view) => {
                let caption = self.captions.iter_mut().find(|caption| caption.frame == frame);
                let Some(caption) = caption else {
                    return refuse(format!("`open` must follow a caption at {time}"));
                };
                caption.view = view_of(view)?;
            }
            _ => {
                // The commands of one frame keep the order of their lines.
                let line = Line { number: line_number, text: command.into() };
                let place = self.commands.partition_point(|earlier| earlier.frame <= frame);
                self.commands.insert(place, Cue { frame, line });
            }
        }
        Ok(())
    }

    /// Reads what follows `pin`.
    pub(super) fn add_pin(&mut self, text: &str) -> Result<(), ActionRefused> {
        match *text.split_whitespace().collect::<Vec<_>>() {
            ["twin", slider, value] => self.twin = Some((slider.into(), number(value)?)),
            [slider, value] => self.pins.push((slider.into(), number(value)?)),
            _ => return refuse("`pin` needs a slider and a value, as in `pin read_quorum 2`"),
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty()
            && self.captions.is_empty()
            && self.pins.is_empty()
            && self.twin.is_none()
    }

    /// The frame at which the step opens: that of the first caption, or 0 if a command comes before that caption.
    pub(crate) fn opening_frame(&self) -> u32 {
        let first_caption = self.captions.first().map_or(0, |caption| caption.frame);
        let has_earlier_command =
            self.commands.first().is_some_and(|cue| cue.frame < first_caption);
        if has_earlier_command { 0 } else { first_caption }
    }
}

/// The line that gives a command in a frame, such as `at 1.50s crash n1` for frame 90. Hundredths of a second are fine
/// enough to tell frames apart.
pub(crate) fn cue_line(frame: u32, command: &str) -> String {
    let seconds = frame / FRAMES_PER_SECOND;
    let hundredths = frame % FRAMES_PER_SECOND * 100 / FRAMES_PER_SECOND;
    format!("at {seconds}.{hundredths:02}s {command}")
}

/// The frame that is nearest to a time such as `2s` or `2.35s`.
fn frame_of(time: &str) -> Result<u32, ActionRefused> {
    // Without its unit, a time becomes an empty text, which is refused below.
    let digits = time.strip_suffix('s').unwrap_or_default();
    let (seconds, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    // Zeros fill the fraction up to two digits, so `2.3s` has 30 hundredths.
    let hundredths = format!("{fraction:0<2}");

    match (seconds.parse::<u32>(), hundredths.parse::<u32>()) {
        (Ok(seconds), Ok(hundredths)) if seconds <= SECONDS_MAX && fraction.len() <= 2 => {
            let rounded_frames = (hundredths * FRAMES_PER_SECOND + 50) / 100;
            Ok(seconds * FRAMES_PER_SECOND + rounded_frames)
        }
        _ => refuse("`at` needs a time of at most a day in seconds, as in `at 2.35s crash n1`"),
    }
}

/// The lines of a caption: its text, and then its diagram if it has a say in that.
pub(crate) fn caption_lines(caption: &Caption) -> Vec<String> {
    let text = cue_line(caption.frame, &format!("say {}", caption.text));
    let view = match caption.view {
        CaptionView::Unchanged => return vec![text],
        CaptionView::Closed => "nothing".into(),
        CaptionView::Open(focus) => focus_text(focus),
    };
    vec![text, cue_line(caption.frame, &format!("open {view}"))]
}

/// Writes what [`view_of`] reads.
fn focus_text(Focus { view, node, peer, partition, bucket }: Focus) -> String {
    let mut words = vec![view.name().into(), name(node)];
    words.extend(peer.map(|peer| format!("peer={}", name(peer))));
    words.extend(partition.map(|partition| format!("partition={partition}")));
    words.extend(bucket.map(|bucket| format!("bucket={bucket}")));
    words.join(" ")
}

/// Reads what follows `open`, such as `ring`, `merkle n2 peer=n3 partition=4 bucket=1` or `nothing`.
fn view_of(text: &str) -> Result<CaptionView, ActionRefused> {
    if text == "nothing" {
        return Ok(CaptionView::Closed);
    }

    let (view, rest) = first_word(text);
    let (node, options) = first_word(rest);
    let view = View::parse(view)?;
    let node = if node.is_empty() { 0 } else { node_of(node)? };

    let mut focus = Focus { view, node, peer: None, partition: None, bucket: None };
    for (option, value) in pairs(options)? {
        match option {
            "peer" => focus.peer = Some(node_of(value)?),
            "partition" => focus.partition = Some(number(value)?),
            "bucket" => focus.bucket = Some(number(value)?),
            _ => {
                return refuse(format!(
                    "a view has a peer, a partition or a bucket, but no {option}"
                ));
            }
        }
    }
    Ok(CaptionView::Open(focus))
}
