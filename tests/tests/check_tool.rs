//! Tests `kv check`: its verdicts, exit codes, and the errors for unusable histories.

use std::fs;

use kv_tests::{Execute, Ran, command, kv};

/// Runs `kv check` with a history on standard input.
fn check(arguments: &[&str], history: &str) -> Ran {
    command(&["check", "-"]).args(arguments).run_with(history)
}

/// A line of a history, for the key `k`. `value` is JSON, and `times` are the call and the return.
fn line(client: u64, kind: &str, value: &str, times: (u64, u64), outcome: &str) -> String {
    let (call, end) = times;
    format!(
        r#"{{"client":{client},"kind":"{kind}","key":"k","value":{value},"call":{call},"return":{end},"outcome":"{outcome}"}}"#
    ) + "\n"
}

#[test]
fn a_linearizable_history_returns_exit_code_0() {
    let history = [
        line(1, "write", "\"a\"", (0, 5), "ok"),
        // The client got a response, but the outcome is unknown: the write takes effect much later.
        line(1, "cas", "[\"a\",\"b\"]", (6, 9), "unknown"),
        "\n".to_owned(),
        line(2, "read", "\"a\"", (20, 25), "ok"),
        line(3, "write", "\"c\"", (20, 25), "failed"),
        line(2, "read", "[\"b\"]", (30, 35), "ok"),
        r#"{"client":4,"kind":"delete","key":"k","call":31,"outcome":"unknown"}"#.to_owned() + "\n",
        line(2, "read", "null", (40, 45), "ok"),
    ]
    .concat();
    let expected = "7 operations\nlinearizable: holds\n".to_owned();
    assert_eq!(check(&[], &history).quiet(), expected);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("history.jsonl");
    fs::write(&file, &history).unwrap();
    assert_eq!(kv(&["check", file.to_str().unwrap()]).ok(), expected);
}

#[test]
fn a_wrong_history_returns_exit_code_1_and_a_counterexample() {
    let history = [
        line(1, "write", "\"a\"", (0, 5), "ok"),
        line(1, "read", "\"a\"", (6, 9), "ok"),
        line(1, "write", "\"b\"", (10, 15), "ok"),
        line(2, "read", "\"a\"", (16, 20), "ok"),
        line(2, "write", "\"c\"", (21, 25), "ok"),
    ]
    .concat();
    let Ran { out: output, err: errors, .. } = check(&[], &history).exits(11);
    let lines: Vec<&str> = output.lines().collect();
    assert_eq!(lines[..2], ["5 operations", "linearizable: WRONG at 20 µs"]);
    let named = lines[3..].iter().map(|line| line.split_whitespace().next().unwrap());
    assert_eq!(named.collect::<Vec<_>>(), ["1", "3", "4"], "{output}");
    assert!(errors.starts_with("kv: linearizability at 20 µs: "), "{errors}");
    assert!(errors.contains("#4 client 2 read \"a\" (16 to 20 µs)"), "{errors}");
    // Client 2 had not seen the newer value, so its session guarantees hold.
    let output = check(&["--model", "session"], &history).ok();
    assert_eq!(output, "5 operations\nsession guarantees: holds\n");
    check(&["--model", "all"], &history)
        .prints(11, "linearizable: WRONG")
        .prints(11, "session guarantees: holds");

    let with_old_value = history + &line(1, "read", "\"a\"", (30, 35), "ok");
    let errors = check(&["--model", "session"], &with_old_value).exits(11).err;
    let moment = "kv: read your writes at 35 µs: on key \"k\", #3 client 1 wrote";
    assert!(errors.starts_with(moment), "{errors}");
    // A linearizable key never has several values.
    check(&[], &line(1, "read", "[\"a\",\"b\"]", (0, 1), "ok"))
        .says(11, "but a key has only one value");
}

#[test]
fn an_undecided_history_returns_exit_code_3() {
    let twice = [
        line(1, "write", "\"a\"", (0, 5), "ok"),
        line(2, "write", "\"a\"", (0, 5), "ok"),
        line(1, "read", "\"a\"", (6, 9), "ok"),
    ]
    .concat();
    let Ran { out: output, err: errors, .. } = check(&["--model", "session"], &twice).exits(3);
    assert_eq!(output, "3 operations\nsession guarantees: undecided\n");
    assert!(errors.contains("#3") && errors.contains("write every value once"), "{errors}");
    check(&["--model", "linearizable"], &twice).ok();
}

#[test]
fn an_unusable_history_returns_exit_code_2_and_its_line() {
    let good = line(1, "write", "\"a\"", (10, 15), "ok");
    let read = r#""client":1,"kind":"read","key":"k","call":1"#;
    for (bad, named) in [
        ("nonsense".to_owned(), "invalid JSON"),
        ("[1]".to_owned(), "an operation looks like"),
        (line(1, "write", "\"b\"", (20, 19), "ok"), "`return` is earlier than `call`"),
        (
            line(1, "push", "\"b\"", (20, 25), "ok"),
            "`kind` must be read, write, delete or cas, not push",
        ),
        (line(1, "write", "null", (20, 25), "ok"), "the `value` of a write must be a string"),
        (line(1, "delete", "\"a\"", (20, 25), "ok"), "a delete must not have a `value`"),
        (line(1, "cas", "[\"a\"]", (20, 25), "ok"), "the `value` of a cas must be [old, new]"),
        (line(1, "cas", "[\"a\",3]", (20, 25), "ok"), "a value must be a string or null, not 3"),
        (line(1, "read", "[null]", (20, 25), "ok"), "must not contain null"),
        (line(1, "read", "null", (20, 25), "maybe"), "`outcome` must be ok, failed or unknown"),
        (format!("{{{read},\"return\":2,\"outcome\":\"ok\"}}"), "`value` is missing"),
        (format!("{{{read},\"value\":null,\"outcome\":\"ok\"}}"), "`return` is missing"),
        (format!("{{{read},\"retrun\":2,\"outcome\":\"unknown\"}}"), "unknown field `retrun`"),
        (
            format!("{{{read},\"return\":-2,\"outcome\":\"unknown\"}}"),
            "`return` must be an integer",
        ),
        (r#"{"kind":"read"}"#.to_owned(), "`client` is missing"),
        ("x".repeat((1 << 20) + 1), "longer than 1048576 bytes"),
    ] {
        let errors = check(&[], &format!("{good}\n{bad}\n")).message(2);
        assert!(errors.starts_with("kv: line 3: ") && errors.contains(named), "{errors}");
    }
    assert!(check(&[], "\n\n").err.contains("no operation"));
    kv(&["check", "no/such/file"]).exits(2);
    // Overlapping operations of one client can be linearizable, but have no session guarantees.
    let both = good + &line(1, "read", "\"a\"", (12, 16), "ok");
    check(&[], &both).ok();
    let errors = check(&["--model", "all"], &both).exits(2).err;
    assert!(errors.starts_with("kv: line 2: client 1 starts an operation at 12 µs"), "{errors}");
}

/// Error messages escape control characters and shorten long texts from the history.
#[test]
fn errors_about_malicious_histories_are_short_and_escaped() {
    let text = |json: &str| line(1, "write", json, (0, 1), "ok");
    let number = |call: &str| text("\"a\"").replace("\"call\":0", &format!("\"call\":{call}"));
    let field = |field: &str| text("\"a\"").replace("\"client\"", field);
    for (bad, named) in [
        (text("\"a\",\"value\":\"b\""), "duplicate field `value`"),
        (text("\"a\",\"\\u0076alue\":\"b\""), "duplicate field `value`"),
        (text(&"[".repeat(100_000)), "invalid JSON: recursion limit"),
        (text("\"\0\""), "invalid JSON: control character"),
        (text("\"\\ud800\""), "invalid JSON: "),
        (
            number("18446744073709551616"),
            "`call` must be an integer from 0 to 18446744073709551615",
        ),
        (number("-0"), "`call` must be an integer"),
        (number("1e2"), "`call` must be an integer"),
        (number("1e999"), "invalid JSON: number out of range"),
        (format!("\"{}\"", "\u{1b}[2J".repeat(1_000)), "invalid JSON: control character"),
        (format!("\"{}\"", "\\u001b[2J".repeat(1_000)), "an operation looks like"),
        (field("\"\\u001b[2J\""), "unknown field `\\u{1b}[2J`"),
        (field("\"\\u009b2J\""), "unknown field `\\u{9b}2J`"),
        (field(&format!("\"{}\"", "x".repeat(100_000))), "xxx…`; the fields are"),
        (line(1, "\\u001b[2J", "\"a\"", (0, 1), "ok"), "not \\u{1b}[2J"),
        (line(1, "read", "null", (0, 1), "\\u001b[2J"), "not \\u{1b}[2J"),
        (line(1, "read", &format!("{{\"\u{9b}\":[{}1]}}", "1,".repeat(9_999)), (0, 1), "ok"), "…"),
    ] {
        let errors = check(&[], &bad).message(2);
        assert!(errors.starts_with("kv: line 1: ") && errors.contains(named), "{errors}");
        let plain = errors.trim_end().chars().all(|letter| !letter.is_control());
        assert!(plain && errors.len() < 300, "{errors:?}");
    }
    let bytes = [b"{\"client\":\"".as_slice(), &[0xff, 0xfe], b"\"}"].concat();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("history.jsonl");
    fs::write(&file, bytes).unwrap();
    kv(&["check", file.to_str().unwrap()]).says(2, "invalid JSON: invalid unicode");
    // Control characters in valid histories are escaped, too.
    let key = line(1, "read", "\"\\u001b[2J\\u009b\"", (0, u64::MAX), "ok")
        .replace("\"k\"", "\"\\u0000\\u001b]0;title\\u0007\"");
    let Ran { out: output, err: errors, .. } = check(&["--model", "all"], &key).exits(11);
    let plain = |text: &str| !text.replace('\n', "").chars().any(char::is_control);
    assert!(plain(&output) && plain(&errors), "{output:?} {errors:?}");
    assert!(errors.contains("\\x00\\x1b]0;title\\x07"), "{errors}");
}

#[test]
fn a_byte_order_mark_at_the_beginning_is_skipped() {
    let good = line(1, "write", "\"a\"", (10, 15), "ok");
    check(&[], &format!("\u{feff}{good}")).ok();
    let errors = check(&[], &format!("{good}\u{feff}{good}")).exits(2).err;
    assert!(errors.starts_with("kv: line 2: invalid JSON"), "{errors}");
}

/// The order of the lines does not matter: a client that gets a response immediately can send its next request
/// at the same moment.
#[test]
fn an_operation_without_duration_precedes_longer_ones() {
    let long = line(1, "read", "\"a\"", (5, 10), "ok");
    let short = line(1, "write", "\"a\"", (5, 5), "ok");
    for history in [format!("{long}{short}"), format!("{short}{long}")] {
        check(&["--model", "all"], &history).ok();
    }
}

/// With a coarse clock, only the order of the lines shows which operation came first.
#[test]
fn simultaneous_operations_are_ordered_by_their_lines() {
    let writes = ["\"a\"", "\"b\""].map(|value| line(1, "write", value, (5, 5), "ok"));
    let reads = line(2, "read", "\"a\"", (6, 7), "ok") + &line(2, "read", "\"b\"", (8, 9), "ok");
    for (order, code) in [([0, 1], 0), ([1, 0], 11)] {
        let history = order.map(|place| writes[place].clone()).concat() + &reads;
        check(&["--model", "session"], &history).exits(code);
    }
}

#[test]
#[ignore = "slow"]
fn too_long_histories_are_refused() {
    let lines = line(1, "write", "\"a\"", (0, 5), "failed").repeat(1_000_001);
    let errors = check(&[], &lines).exits(2).err;
    assert!(errors.starts_with("kv: line 1000001: a history can have at most 1000000"), "{errors}");
}

/// A history of steps such as `1w:x=a` (client 1 writes a to x), `2r:x=` (client 2 finds nothing) and `1d:x=`. The
/// outcome of `1u:x=a` is unknown, and `1f:x=a` has failed.
fn steps(steps: &str) -> String {
    let step = |(time, step): (u64, &str)| {
        let (kind, outcome) = match &step[1..2] {
            "r" => ("read", "ok"),
            "d" => ("delete", "ok"),
            "u" => ("write", "unknown"),
            "f" => ("write", "failed"),
            _ => ("write", "ok"),
        };
        let value = if step.len() > 5 { format!("{:?}", &step[5..]) } else { "null".into() };
        let line =
            line(step[..1].parse().unwrap(), kind, &value, (2 * time, 2 * time + 1), outcome);
        line.replace("\"k\"", &format!("{:?}", &step[3..4]))
    };
    (0..).zip(steps.split(' ')).map(step).collect()
}

#[test]
fn the_causal_model_follows_dependencies_across_keys_and_clients() {
    for (history, code, words) in [
        ("1w:x=a 1w:x=b 2r:x= 2r:x=a 2r:x=b", 0, ""),
        ("1w:x=a 2w:y=b 3r:x=a 3r:y= 4r:y=b 4r:x=", 0, ""),
        ("1w:x=a 2d:x= 1r:x=", 0, ""),
        ("1u:x=a 1w:y=b 2r:y=b 2r:x= 2r:x=a", 0, ""),
        ("1w:x=a 1r:x=", 11, "read your writes"),
        ("1d:x= 1w:x=a 1r:x=", 11, "read your writes"),
        ("1w:x=a 1w:x=b 2r:x=b 2r:x=a", 11, "monotonic reads"),
        ("1w:x=a 1w:y=b 2r:y=b 2r:x=", 11, "monotonic writes"),
        ("1w:x=a 2r:x=a 2w:y=b 3r:y=b 3w:z=c 4r:z=c 4r:x=", 11, "writes follow reads"),
        ("1w:x=a 2w:x=b 1r:x=b 2r:x=a", 11, "convergence"),
        ("1f:x=a 2r:x=a", 11, "failed writes have no effect"),
        ("1w:x=a 2w:x=a", 3, "twice"),
    ] {
        let Ran { code: found, err: message, .. } = check(&["--model", "causal"], &steps(history));
        assert!(found == Some(code) && message.contains(words), "{history}: {found:?} {message}");
    }
}
