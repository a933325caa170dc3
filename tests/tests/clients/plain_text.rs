//! Scenarios in which a token or a password must not leave the machine without TLS.

use std::io::Read;
use std::net::TcpListener;
use std::process::Command;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use kv_client::Client;
use kv_client::http::{Method, Request};
use kv_tests::{Execute, TIMEOUT};
use serde_json::json;

use super::driver::Language;
use super::{ROOT, python_with_client};

const TOKEN: &str = "open-sesame";
/// The first byte of a TLS connection.
const HANDSHAKE: u8 = 0x16;

const IN_PYTHON: &str = "
import sys, kv_client
address, token, ca_file = sys.argv[1:]
try:
    kv_client.Client(address, token=token, ca_file=ca_file, timeout=0).strong().get('key')
except kv_client.Error as error:
    print(error)
";

const IN_JAVASCRIPT: &str = "
import { readFileSync } from 'node:fs';
import { connect } from 'kv-client';
const [address, token, caFile] = process.argv.slice(1);
try {
  const client = await connect(address, { token, timeoutMs: 0, ...(caFile && { ca: readFileSync(caFile, 'utf8') }) });
  await client.strong().get('key');
} catch (error) {
  console.log(error.message);
}
";

pub(super) fn a_token_travels_in_plain_text_only_if_the_address_says_so(language: Language) {
    let (port, arrivals) = start_listener();
    // These hosts lead to this machine, but the client takes each for another one.
    let host =
        if matches!(language, Language::JavaScript) { "[::ffff:127.0.0.1]" } else { "0x7f000001" };
    let ca_file = format!("{ROOT}/tests/certificates/node.pem");

    let error = error_of_read(language, &format!("{host}:{port}"), "");
    assert!(error.contains("plain text"), "{error}");
    assert!(arrivals.try_recv().is_err());

    let error = error_of_read(language, &format!("{host}:{port}"), &ca_file);
    let first_byte = arrivals.recv_timeout(TIMEOUT).unwrap();
    if matches!(language, Language::Rust) {
        // Its library for TLS refuses such a host before the handshake.
        assert!(first_byte.is_none() && error.contains("Rustls"), "{first_byte:?} {error}");
    } else {
        assert_eq!(first_byte, Some(HANDSHAKE));
    }

    for address in [format!("http://{host}:{port}"), format!("127.0.0.1:{port}")] {
        for ca_file in ["", &ca_file] {
            error_of_read(language, &address, ca_file);
            assert_eq!(arrivals.recv_timeout(TIMEOUT), Ok(Some(b'G')), "{address} {ca_file}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_password_is_protected_like_a_token() {
    let (port, arrivals) = start_listener();
    let client = Client::new(&format!("127.1:{port}")).unwrap();
    let post = |path| Request::new(Method::POST, path);
    let user = Request::new(Method::PUT, "/v1/auth/users/ann");
    for request in [
        post("/v1/auth/login").json(&json!({ "name": "ann", "password": TOKEN })),
        post("/v1/auth/tokens").json(&json!({ "user": "ann" })),
        user.clone().json(&json!({ "password": TOKEN })),
    ] {
        let error = client.call(&request).unwrap_err();
        assert!(error.to_string().contains("plain text"), "{error}");
    }
    assert!(arrivals.try_recv().is_err());

    client.call(&user.json(&json!({ "roles": ["view"] }))).unwrap_err();
    assert_eq!(arrivals.recv_timeout(TIMEOUT), Ok(Some(b'P')));
}

/// Makes one attempt to read a key with a token. `ca_file` may be empty.
fn error_of_read(language: Language, address: &str, ca_file: &str) -> String {
    let mut program = match language {
        Language::Rust => {
            let mut builder =
                Client::builder(address).unwrap().token(TOKEN).timeout(Duration::ZERO);
            if !ca_file.is_empty() {
                builder = builder.trust(&std::fs::read(ca_file).unwrap()).unwrap();
            }
            let read = builder.build().and_then(|client| client.strong().get("key"));
            return read.unwrap_err().to_string();
        }
        Language::Python => {
            let mut python = python_with_client();
            python.args(["-c", IN_PYTHON]);
            python
        }
        Language::JavaScript | Language::Simulated => {
            let mut node = Command::new("node");
            node.current_dir(format!("{ROOT}/clients/javascript"));
            node.args(["--input-type=module", "-e", IN_JAVASCRIPT]);
            node
        }
    };
    program.args([address, TOKEN, ca_file]).run().ok()
}

/// Returns a port, and the first byte of each connection to it, if there is one. The connection is then closed.
fn start_listener() -> (u16, Receiver<Option<u8>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (report, arrivals) = mpsc::channel();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut first = [0];
            let first = stream.read_exact(&mut first).ok().map(|()| first[0]);
            if report.send(first).is_err() {
                return;
            }
        }
    });
    (port, arrivals)
}
