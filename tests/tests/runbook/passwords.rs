//! A lost password.

use std::fs;

use kv_tests::{Cluster, NodeProcess, assert_contains, call, eventually, new_secret};

use super::Section;

#[test]
#[ignore = "slow"]
fn the_owner_of_the_secret_or_the_folders_resets_a_password() {
    let mut section = Section::of("Lost password");
    let folder = section.folder.path().to_owned();
    let file = |name: &str| folder.join(name).display().to_string();
    let [secret, _] = ["secret", "other"].map(|name| new_secret(&folder, name));
    let mut cluster = Cluster::start_with(3, &["--secret-file", &secret]);
    let [reset, new_secret] = [(); 2].map(|()| section.blocks.pop_front().unwrap());
    // Each command that asks for a password gets this one.
    let run = |script: &str, password: &str, node: &NodeProcess| {
        let start = format!("cd {}; export KV_TOKEN_FILE=token; SECRET=secret", folder.display());
        section.shell(
            &format!("{start}; kv() {{ echo {password} | command kv \"$@\"; }}\n{script}"),
            node,
        )
    };
    let users =
        "unset KV_TOKEN_FILE; kv auth user ann --role root --password; kv auth user bob --password";
    let set_up = format!("{users}; kv auth login ann token; kv auth enable --token-file token");
    run(&set_up, "forgotten", &cluster.nodes[0]).ok();
    let bearer = || format!("Bearer {}", fs::read_to_string(file("token")).unwrap().trim());
    let status = |node: &NodeProcess, bearer: &str| {
        node.call("GET", "/v1/auth", &[("authorization", bearer)], b"")
    };
    let node = &cluster.nodes[1];
    let old = bearer();

    let url = node.url("/secret/password");
    let body = br#"{"user": "ann", "password": "intruder1"}"#;
    for headers in
        [&[][..], &[("authorization", old.as_str())], &[("sec-fetch-site", "same-origin")]]
    {
        let answer = call("POST", &url, headers, Some(body)).expect(403);
        assert_contains(&answer.text(), "needs the cluster secret");
    }
    for (arguments, code, text) in [
        ("ann --secret-file other", 7, "has a different cluster secret"),
        ("bob --secret-file secret", 4, "The administrators are ann"),
    ] {
        run(&format!("kv auth reset {arguments}"), "intruder1", node).prints(code, text);
    }
    eventually("the old token is still valid", || status(node, &old).is(200));
    assert!(!node.log().contains("reset the password"));

    fs::remove_file(file("token")).unwrap();
    run(reset, "remembered", node).ok();
    assert!(node.log().contains("reset the password of ann") && !node.log().contains("remembered"));
    for node in &cluster.nodes {
        eventually("the new token is valid", || status(node, &bearer()).is(200));
        status(node, &old).expect(401);
    }
    run("kv auth login ann", "forgotten", node).exits(7);

    // Only the data folders are left.
    cluster.kill_all();
    fs::remove_file(file("secret")).unwrap();
    run(new_secret, "", &cluster.nodes[0]).ok();
    cluster.start_all();
    eventually("the password is reset", || run(reset, "once-again", &cluster.nodes[0]).result());
    status(&cluster.nodes[0], &bearer()).expect(200);
    // The check of the end has no token.
    run("kv auth disable", "", &cluster.nodes[0]).ok();
    section.end(&mut cluster.nodes, &["refused: ", "reset the password"]);
}
