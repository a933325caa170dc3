//! Tests the interface for JavaScript in a browser: plain objects go in, plain objects and frames come out,
//! and refusals are errors with a message.

use kv_wasm::Sim;
use kv_wasm::config::{Clients, Network, RunConfig, SettingValue};
use kv_wasm::frame;
use kv_wasm::search::{Attack, Search};
use tsify::{Ts, Tsify};
use wasm_bindgen::JsValue;
use wasm_bindgen_test::wasm_bindgen_test;

fn config(seed: &str) -> Ts<RunConfig> {
    RunConfig {
        seed: seed.into(),
        nodes: 3,
        partitions: 16,
        shards: 1,
        network: Network {
            latency_min_us: 1_000,
            latency_max_us: 9_000,
            loss_per_mille: 20,
            stragglers_per_mille: 10,
            straggle: 5,
            duplication_per_mille: 10,
            reordering_per_mille: 10,
        },
        sync_us: 1_000,
        settings: vec![SettingValue { name: "gossip_interval_ms".into(), value: 100 }],
        workload: Clients {
            clients: 6,
            per_second: 50,
            keys: 5,
            writes_per_mille: 500,
            quorum: 0,
            strong_per_mille: 100,
        },
    }
    .into_ts()
    .unwrap()
}

fn sim(seed: &str) -> Sim {
    Sim::new(config(seed)).unwrap_or_else(|error| panic!("{}", message(error)))
}

fn act(sim: &mut Sim, command: &str) -> Result<(), String> {
    sim.act(command).map_err(message)
}

fn advance(sim: &mut Sim, until_us: f64) -> bool {
    sim.advance(until_us, f64::INFINITY).unwrap_or_else(|error| panic!("{}", message(error)))
}

fn message(error: wasm_bindgen::JsError) -> String {
    let message = format!("{:?}", JsValue::from(error));
    assert!(message.contains("Error: "), "a refusal must be an Error: {message}");
    message
}

#[wasm_bindgen_test]
fn a_run_with_faults_can_be_shared_and_opened_with_the_same_hash() {
    let mut first = sim("abc");
    assert!(advance(&mut first, 1_500_000.0));
    act(&mut first, "crash n2").unwrap();
    act(&mut first, "pause n3").unwrap();
    act(&mut first, "jump n1 back=5s").unwrap();
    act(&mut first, "put n1 ours \"kept here\"").unwrap();
    assert!(advance(&mut first, 3_000_000.0));
    let second = first.link().and_then(|link| Sim::from_link(&link));
    let second = second.unwrap_or_else(|error| panic!("{}", message(error)));
    assert_eq!(second.hash(), first.hash());
    assert_eq!(second.now(), 3_000_000.0);
}

#[wasm_bindgen_test]
fn a_machine_shows_its_faults_even_while_its_node_is_down() {
    let mut sim = sim("1");
    act(&mut sim, "drift n2 slow=20000").unwrap();
    act(&mut sim, "jump n2 back=5s").unwrap();
    act(&mut sim, "slow n2 70ms").unwrap();
    act(&mut sim, "fill n2 free=0").unwrap();
    act(&mut sim, "crash n2").unwrap();
    let machine = |node| {
        let object = sim.machine(node).unwrap_or_else(|error| panic!("{}", message(error)));
        object.map(|object| String::from(js_sys::JSON::stringify(&object.js_value()).unwrap()))
    };
    let faulty = "{\"drift_ppm\":-20000,\"ahead_ms\":-5000,\"sync_us\":70000,\"limited\":true,";
    assert!(machine(1).unwrap().contains(faulty), "{:?}", machine(1));
    let healthy = "{\"drift_ppm\":0,\"ahead_ms\":0,\"sync_us\":1000,\"limited\":false,";
    assert!(machine(0).unwrap().contains(healthy), "{:?}", machine(0));
    assert_eq!(machine(9), None);
}

#[wasm_bindgen_test]
fn a_bit_of_every_listed_file_can_be_flipped() {
    let mut sim = sim("1");
    assert!(advance(&mut sim, 1_000_000.0));
    let object = sim.machine(0).unwrap_or_else(|error| panic!("{}", message(error))).unwrap();
    let files = js_sys::Reflect::get(&object.js_value(), &"files".into()).unwrap();
    let files = js_sys::Array::from(&files);
    assert!(files.length() > 0, "there must be a log");
    for file in files {
        let number = |name: &str| {
            js_sys::Reflect::get(&file, &name.into()).unwrap().as_f64().unwrap() as u64
        };
        let (file, bytes) = (number("file"), number("bytes"));
        let flip = |offset| format!("flip n1 file={file} offset={offset} bit=7");
        act(&mut sim, &flip(bytes - 1)).unwrap();
        assert!(act(&mut sim, &flip(1 << 40)).is_err(), "the offset is beyond the end of the file");
    }
}

#[wasm_bindgen_test]
fn one_direction_of_a_link_can_have_its_own_settings() {
    let mut sim = sim("1");
    act(&mut sim, "link n1 n3 latency=1us..70ms lose=0.25").unwrap();
    let own_settings = |sim: &Sim, from, to| {
        let own = sim.link_settings(from, to).unwrap_or_else(|error| panic!("{}", message(error)));
        own.map(|own| String::from(js_sys::JSON::stringify(&own.js_value()).unwrap()))
    };
    let expected = "{\"latency_min_us\":1,\"latency_max_us\":70000,\"loss_per_mille\":250}";
    assert_eq!(own_settings(&sim, 0, 2).as_deref(), Some(expected));
    assert_eq!(own_settings(&sim, 2, 0), None);
    act(&mut sim, "unlink n1 n3").unwrap();
    assert_eq!(own_settings(&sim, 0, 2), None);
}

#[wasm_bindgen_test]
fn the_result_of_a_search_is_available_as_a_script() {
    let one = |name: &str| SettingValue { name: name.into(), value: 1 };
    let attack = Attack {
        nodes: 3,
        settings: vec![one("read_quorum"), one("write_quorum")],
        properties: vec!["latest".into()],
        rounds: 20,
    };
    let mut search = Search::new(attack.into_ts().unwrap()).unwrap_or_else(|_| panic!());
    assert_eq!(search.script(), None);
    let script = (1..50).find_map(|seed| {
        search.attack(seed).unwrap_or_else(|error| panic!("{}", message(error)));
        search.script()
    });
    let script = script.unwrap();
    assert!(script.contains("\nbegin nodes="), "{script}");
    assert!(script.contains("\nanswers\ncheck\n---\n"), "{script}");
}

#[wasm_bindgen_test]
fn a_frame_begins_with_its_version_and_the_number_of_nodes() {
    let mut sim = sim("1");
    for millis in (2..=4_000).step_by(2) {
        assert!(advance(&mut sim, f64::from(millis) * 1_000.0));
        let bytes = sim.frame();
        assert_eq!(bytes[..4], frame::VERSION.to_le_bytes());
        assert_eq!(bytes[4..8], 3_u32.to_le_bytes());
    }
    assert!(sim.kinds().iter().any(|kind| kind == "heartbeats"), "{:?}", sim.kinds());
}

#[wasm_bindgen_test]
fn an_impossible_action_is_refused_with_a_reason_and_changes_nothing() {
    let mut sim = sim("1");
    let before = sim.hash();
    assert!(act(&mut sim, "restart n1").is_err(), "the node is already running");
    assert!(act(&mut sim, "crash n100").is_err(), "there is no such node");
    assert_eq!(sim.hash(), before);
    let change = SettingValue { name: "read_quorum".into(), value: 5 }.into_ts().unwrap();
    let refused =
        sim.settings_refused(0, vec![change]).unwrap_or_else(|error| panic!("{}", message(error)));
    assert!(refused.is_some_and(|message| message.contains("cannot exceed replicas")));
    assert!(Sim::from_link("hello").map_err(message).is_err());
    assert!(Sim::new(config("not a seed")).map_err(message).is_err());
}
