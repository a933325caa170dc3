//! Every scenario script must produce its recorded transcript.

use std::env;

use super::scripts;

#[test]
fn scenarios_match_their_transcripts() {
    let failures = scripts::run_all(env::var_os("UPDATE").is_some());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
