//! Neither a certificate, nor the image, nor a list of nodes lets in a machine that nobody has asked for.

use super::{THIRD_MACHINE, follow};

#[test]
#[ignore = "needs namespaces"]
fn a_certificate_lets_other_machines_in_only_as_far_as_an_option_says() {
    for (option, private, public) in
        [("", 401, 401), ("--anonymous-from private", 404, 401), ("--insecure", 404, 404)]
    {
        let output = follow(&format!(
            "kv node $tls --plain-http-from private {option}
            other ip address add 203.0.113.2/32 dev there && ip route add 203.0.113.2 dev here
            ask plain http 7101 /v1/strong/keys/k
            ask private https 7101 /v1/strong/keys/k
            ask public https 7101 /v1/strong/keys/k --interface 203.0.113.2
            ask probe https 7101 /livez
            kv put k v"
        ));
        let expected = format!("plain {private}, private {private}, public {public}, probe 200");
        assert_eq!(output.join(", "), expected, "{option}");
    }
}

#[test]
#[ignore = "needs namespaces"]
fn a_proxy_with_a_certificate_serves_other_machines_only_with_a_token() {
    let start = "kv proxy --listen 0.0.0.0:8080 --tls-cert node.pem --tls-key node.key";
    let output = follow(&format!(
        r#"kv node
        {start} 127.0.0.1:7101
        ask anybody https 8080 /fetch
        ask forger https 8080 /fetch -H 'Authorization: Bearer guess'
        ask probe https 8080 /health
        kv auth user ann --role root --password
        kv auth login ann ann.token
        ask ann https 8080 /fetch -H "Authorization: Bearer $(cat ann.token)"
        warnings"#
    ));
    assert_eq!(output, ["anybody 401", "forger 401", "probe 200", "ann 200", "log 0", "finding 0"]);

    let opened = format!("kv node\n{start} --anonymous-from private 127.0.0.1:7101");
    assert_eq!(follow(&format!("{opened}\nask anybody https 8080 /fetch")), ["anybody 200"]);
}

#[test]
#[ignore = "needs namespaces"]
fn a_client_certificate_has_only_the_rights_of_its_user_once_there_are_users() {
    let output = follow(
        r#"kv node $tls --tls-client-ca clients.pem
        try() {
          ask "$1" https 7101 /v1/strong/keys/k $certificate
          ask "$1" https 7101 /v1/strong/keys/app%2Fk $certificate
        }
        try alone
        kv auth user ann --role root --password
        kv auth role app --read strong/app/
        kv auth user reader --role app
        try user
        kv auth remove-user reader
        try removed"#,
    );
    let expected = ["alone 404", "alone 404", "user 403", "user 404", "removed 401", "removed 401"];
    assert_eq!(output, expected);
}

#[test]
#[ignore = "needs namespaces"]
fn the_image_serves_only_the_machines_that_its_user_asks_for() {
    let lines = include_str!("../../../../Dockerfile").lines();
    let variables: Vec<&str> = lines.filter_map(|line| line.strip_prefix("ENV ")).collect();
    let run = |asked: &str| {
        follow(&format!(
            "export {} KV_DATA=data {asked}
            kv node
            other ip address add 203.0.113.2/32 dev there && ip route add 203.0.113.2 dev here
            ask private http 7101 /v1/status
            ask public http 7101 /v1/status --interface 203.0.113.2
            ask node http 7101 /ws/peer
            ask probe http 7101 /livez --interface 203.0.113.2
            for host in host.docker.internal kv-0.kv-nodes.default.svc.cluster.local. svc.example.com; do
              ask name http 7101 /v1/status -H \"Host: $host\"
            done",
            variables.join(" ")
        ))
    };
    assert_eq!(run("")[..4], ["private 403", "public 403", "node 403", "probe 200"]);

    let (_, command) = include_str!("../../../../docs/install.md").split_once(" -e ").unwrap();
    let output = run(command.split_whitespace().next().unwrap());
    assert_eq!(output[..4], ["private 200", "public 403", "node 403", "probe 200"]);
    assert_eq!(output[4..], ["name 200", "name 200", "name 403"]);
}

/// `start MACHINE VIEW` starts a node on 10.77.0.MACHINE. `try MACHINE` prints whether the first node lets that machine
/// in as a client and as a node; a link gets 400 here if it may begin. `members COUNT` waits for that many members.
const LISTS: &str = r#"
on() { case $1 in 1) pid=$$ ;; 2) pid=$other ;; 3) pid=$third ;; esac; }
start() {
  on $1
  SOCKET_ADDRESS=10.77.0.$1:7101 VIEW=$2 nsenter --target $pid --net "$KV" node >> log 2>&1 &
  node="$node $!"
}
status_at() {
  nsenter --target $pid --net curl -s --noproxy '*' -o answer -w '%{http_code}' http://10.77.0.1:7101$1
}
try() { on $1; echo "$1: $(status_at /v1/status) $(status_at /ws/peer)"; }
members() {
  for _ in $(seq 600); do "$KV" status --addr 10.77.0.1:7101 2>&1 | grep -q "of $1 members, epoch" && return; sleep 0.1; done
  cat log
}
wait_alive() {
  for _ in $(seq 600); do curl -sf --noproxy '*' -o answer http://$1:7101/livez && return; sleep 0.1; done
}
two=10.77.0.1:7101,10.77.0.2:7101
"#;

#[test]
#[ignore = "needs namespaces"]
fn a_list_of_nodes_trusts_only_their_machines_and_those_of_members() {
    let output = follow(&format!(
        r#"{THIRD_MACHINE}{LISTS}
        start 1 $two; start 2 $two; members 2
        try 2; try 3
        start 3 $two,10.77.0.3:7101
        wait_alive 10.77.0.3
        kv members add 10.77.0.3:7101 --addr 10.77.0.1:7101
        members 3
        until [ "$(try 3)" != '3: 403 403' ] || [ $((tries += 1)) = 100 ]; do sleep 0.1; done
        try 3"#
    ));
    assert_eq!(output, ["2: 200 400", "3: 403 403", "3: 200 400"]);
}

#[test]
#[ignore = "needs namespaces"]
fn an_option_lets_further_nodes_join_a_list() {
    let output = follow(&format!(
        r#"{THIRD_MACHINE}{LISTS}
        export KV_PLAIN_LINKS_FROM=10.77.0.0/24
        start 1 $two; start 2 $two; members 2
        try 3
        start 3 $two,10.77.0.3:7101; members 3"#
    ));
    assert_eq!(output, ["3: 403 400"]);
}

#[test]
#[ignore = "needs namespaces"]
fn a_listed_name_is_trusted_at_the_address_that_it_has_now() {
    let output = follow(&format!(
        r#"{THIRD_MACHINE}{LISTS}
        echo '10.77.0.1 a.test' > hosts
        DKV_NODE_ID=a DKV_RPC_PORT=7101 DKV_CLUSTER=a@a.test:7101,b@b.test:7101 \
          unshare --mount sh -c 'mount --bind hosts /etc/hosts && exec "$KV" node' >> log 2>&1 &
        node="$node $!"
        wait_alive 127.0.0.1
        try 2
        for machine in 2 3; do
          printf '10.77.0.1 a.test\n10.77.0.%s b.test\n' $machine > hosts
          until try $machine | grep -q 200 || [ $((tries += 1)) = 300 ]; do sleep 0.1; done
          try 2; try 3
        done"#
    ));
    assert_eq!(output, ["2: 403 403", "2: 200 400", "3: 403 403", "2: 403 403", "3: 200 400"]);
}
