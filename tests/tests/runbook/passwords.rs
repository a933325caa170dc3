//! A lost password.

use std::fs;

use kv_tests::cluster::Cluster;
use kv_tests::http::call;
use kv_tests::process::{NodeProcess, command, eventually};

use super::Section;

#[test]
fn the_owner_of_the_secret_or_the_folders_resets_a_password() {
    let mut section = Section::of("Lost password");
    let folder = section.folder.path().to_owned();
    let file = |name: &str| folder.join(name).display().to_string();
    for name in ["secret", "other"] {
        assert!(command(&["secret", &file(name)]).output().unwrap().status.success());
    }
    let mut cluster = Cluster::start_with(&[0, 1], &["--secret-file", &file("secret")]);
    let [reset, new_secret] = [(); 2].map(|()| section.blocks.pop_front().unwrap());
    // Each command that asks for a password gets this one.
    let run = |script: &str, password: &str, node: &NodeProcess| {
        let start = format!("cd {}; export KV_TOKEN_FILE=token; SECRET=secret", folder.display());
        section.shell(
            &format!("{start}; kv() {{ echo {password} | command kv \"$@\"; }}\n{script}"),
            node,
        )
    };
    let succeeds = |(code, printed): (Option<i32>, String)| assert_eq!(code, Some(0), "{printed}");
    let users = "touch token; kv auth user ann --role root --password; kv auth user bob --password";
    succeeds(run(
        &format!("{users}; kv auth login ann token; kv auth enable"),
        "forgotten",
        &cluster.nodes[0],
    ));
    let bearer = || format!("Bearer {}", fs::read_to_string(file("token")).unwrap().trim());
    let status = |node: &NodeProcess, bearer: &str| {
        call("GET", &node.url("/v1/auth"), &[("authorization", bearer)], None)
    };
    let (node, old) = (&cluster.nodes[1], bearer());

    let (url, body) =
        (node.url("/secret/password"), br#"{"user": "ann", "password": "intruder1"}"#);
    for headers in
        [&[][..], &[("authorization", old.as_str())], &[("sec-fetch-site", "same-origin")]]
    {
        let answer = call("POST", &url, headers, Some(body)).is(403).unwrap();
        assert!(answer.text().contains("needs the cluster secret"), "{}", answer.text());
    }
    for (arguments, code, text) in [
        ("ann --secret-file other", 7, "has a different cluster secret"),
        ("bob --secret-file secret", 4, "The administrators are ann"),
    ] {
        let failure = run(&format!("kv auth reset {arguments}"), "intruder1", node);
        assert!(failure.0 == Some(code) && failure.1.contains(text), "{failure:?}");
    }
    eventually("the old token is still valid", || status(node, &old).is(200));
    assert!(!node.log().contains("reset the password"));

    fs::remove_file(file("token")).unwrap();
    succeeds(run(reset, "remembered", node));
    assert!(node.log().contains("reset the password of ann") && !node.log().contains("remembered"));
    for node in &cluster.nodes {
        eventually("the new token is valid", || status(node, &bearer()).is(200));
        status(node, &old).is(401).unwrap();
    }
    assert_eq!(run("kv auth login ann", "forgotten", node).0, Some(7));

    // Only the data folders are left.
    cluster.nodes.iter_mut().for_each(NodeProcess::kill);
    fs::remove_file(file("secret")).unwrap();
    succeeds(run(new_secret, "", &cluster.nodes[0]));
    cluster.nodes.iter_mut().for_each(|node| _ = node.start());
    eventually("the password is reset", || match run(reset, "once-again", &cluster.nodes[0]) {
        (Some(0), _) => Ok(()),
        (_, printed) => Err(printed),
    });
    status(&cluster.nodes[0], &bearer()).is(200).unwrap();
}
