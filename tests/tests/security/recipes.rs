//! Follows the manual's recipes for access from other machines. Each has a client that must be refused.

mod closed;
mod cluster;

use kv_core::model::settings::Setting;
use kv_tests::procedure::{assert_no_warnings, healthy};
use kv_tests::{Execute, command};

use super::on_two_machines;

const SECURITY: &str = include_str!("../../../docs/security.md");
const FROM_ETCD: &str = include_str!("../../../docs/from-etcd.md");

/// `kv` answers questions for a password, and leaves servers running. `ask NAME SCHEME PORT PATH OPTION…` prints the
/// status that a client on the other machine gets. `grpc NAME OPTION…` prints the result of a range request.
/// `healthy COMMAND…` repeats a `kv status` until it says "healthy", and prints the last one.
const TOOLS: &str = r#"
cp "$CERTIFICATES"/* .
kv() {
  case $1 in
  node) $machine "$KV" "$@" >> log 2>&1 & node="$node $!"; wait_for "${address:-127.0.0.1}:7101" ;;
  proxy) "$KV" "$@" >> proxy.log 2>&1 & node="$node $!"; wait_for 127.0.0.1:8080 ;;
  *) echo 'correct horse' | "$KV" "$@" > answer 2>&1 || { echo "kv $*: $(cat answer)"; exit; } ;;
  esac
}
wait_for() {
  for _ in $(seq 600); do curl -sf --noproxy '*' -o answer "http://$1/health?serializable=true" && return; sleep 0.05; done
  cat ./*log; exit
}
ask() {
  name=$1 url=$2://localhost:$3$4; shift 4
  other curl -s --noproxy '*' --connect-to ::10.77.0.1: --cacert node.pem -o answer -w "$name %{http_code}\n" "$url" "$@"
}
grpc() {
  name=$1; shift
  ask $name https 7101 /etcdserverpb.KV/Range --http2 -X POST -H 'Content-Type: application/grpc' -D head "$@" > status
  echo "$name $(sed 's/%20/ /g' head | grep -oE 'grpc-status: 0|user name is empty')"
}
warnings() {
  echo "log $(grep -c 'without a token; create users' log)"
  "$KV" status > answer
  echo "finding $(grep -c 'need no token' answer)"
}
healthy() {
  end=$(($(date +%s) + 90))
  until "$@" --json > answer 2>&1 && grep -q 'healthy. Reads' answer || [ "$(date +%s)" -gt $end ]; do sleep 0.1; done
  printf 'STATUS %s\n' "$(tr -d '\n' < answer)"
}
certificate='--cert reader.pem --key other.key'
tls='--listen 0.0.0.0:7101 --tls-cert node.pem --tls-key node.key'
"#;

/// The blocks of commands under a heading.
fn blocks(document: &'static str, heading: &str) -> Vec<&'static str> {
    let (_, text) = document.split_once(&format!("# {heading}\n")).expect("the section exists");
    text.split("\n#").next().unwrap().split("```\n").skip(1).step_by(2).collect()
}

fn follow(script: &str) -> Vec<String> {
    let certificates = concat!(env!("CARGO_MANIFEST_DIR"), "/certificates");
    let script = format!("{TOOLS}{}", script.replace("192.168.1.", "10.77.0."));
    let output = on_two_machines(&script, &[], &[("CERTIFICATES", certificates)]);
    output.lines().map(String::from).collect()
}

/// Like [`follow`], for a script that calls `healthy` for each member. It also checks the logs of the nodes, in
/// which refused clients are expected.
#[track_caller]
fn follow_recipe(script: &str, expected_warnings: &[&str]) -> Vec<String> {
    let mut output = follow(&format!("{script}\necho LOGS; cat log hosts/*/log"));
    let logs =
        output.iter().position(|line| line == "LOGS").unwrap_or_else(|| panic!("{output:#?}"));
    assert_no_warnings(
        &output.split_off(logs).join("\n"),
        &[expected_warnings, &["refused: "]].concat(),
    );
    let statuses = output.extract_if(.., |line| line.starts_with("STATUS "));
    let members = statuses.inspect(|line| healthy(&line["STATUS ".len()..], &[]).unwrap()).count();
    assert!(members > 0, "the script must call `healthy`");
    output
}

#[test]
#[ignore = "needs namespaces"]
fn several_machines_serve_neither_clients_nor_nodes_without_the_secret() {
    let lines: Vec<&str> = blocks(SECURITY, "Several machines")[0].lines().collect();
    let [secret, first, second] = lines[..] else { panic!("{lines:?}") };
    let output = follow_recipe(
        &format!(
            r#"{secret}
        {first}
        machine="nsenter --target $other --net" address=10.77.0.2
        {second}
        ask client http 7101 /v1/strong/keys/k
        ask node http 7101 /ws/peer
        kv proxy 127.0.0.1:7101
        advice() {{ grep -c '10.77.0.2:7101 refuses the proxy.*--plain-http-from' proxy.log; }}
        until [ "$(advice)" != 0 ] || [ $((tries += 1)) = 200 ]; do sleep 0.1; done
        echo "advice $(advice)"
        kv settings replicas 2
        healthy "$KV" status
        healthy other "$KV" status --addr 10.77.0.2:7101
        warnings"#
        ),
        &[],
    );
    assert_eq!(output, ["client 403", "node 403", "advice 1", "log 0", "finding 0"]);
}

#[test]
#[ignore = "needs namespaces"]
fn a_node_with_a_certificate_serves_other_machines_only_as_its_users() {
    let start = blocks(SECURITY, "Clients on other machines")[0];
    let users = blocks(SECURITY, "Users");
    let output = follow_recipe(
        &format!(
            r#"kv secret cluster.secret
        export KV_SECRET_FILE=cluster.secret
        {start}
        ask plain http 7101 /v1/strong/keys/app%2Fk
        ask anybody https 7101 /v1/strong/keys/app%2Fk
        warnings
        {}
        ask anybody https 7101 /v1/strong/keys/app%2Fk
        ask backend https 7101 /v1/strong/keys/app%2Fk -H "Authorization: Bearer $(cat backend.token)"
        ask backend https 7101 /v1/strong/keys/k -H "Authorization: Bearer $(cat backend.token)"
        healthy "$KV" status
        warnings"#,
            users.concat()
        ),
        &[],
    );
    let before = ["plain 403", "anybody 401", "log 0", "finding 0"];
    let after = ["anybody 401", "backend 404", "backend 403", "log 0", "finding 0"];
    assert_eq!(output, [&before[..], &after].concat());
}

#[test]
#[ignore = "needs namespaces"]
fn the_recipe_for_kubernetes_refuses_clients_without_a_certificate_at_every_step() {
    // The certificate of the tests names another user.
    let recipe = blocks(FROM_ETCD, "Users")[0].replace("kubernetes", "reader");
    // In HTTP/2, some versions of curl drop a refusal that arrives before they have sent the body.
    let ask = r#"
        ask anybody https 7101 /v3/kv/range -d '{"key":"aw=="}' --http1.1
        ask anybody https 7101 /v1/strong/keys/k
        ask certified https 7101 /v3/kv/range -d '{"key":"aw=="}' $certificate
        grpc anybody
        printf '\0\0\0\0\3\n\1k' | grpc certified --data-binary @- $certificate
    "#;
    let steps: Vec<String> = recipe.lines().map(|line| format!("{line}{ask}")).collect();
    let output = follow_recipe(
        &format!(
            "kv secret s\nkv node $tls --tls-client-ca clients.pem --secret-file s{ask}{}
        ask certified https 7101 /v1/auth $certificate
        healthy \"$KV\" status --token-file admin.token",
            steps.concat()
        ),
        &[],
    );
    // As in etcd, a missing user is an invalid argument.
    let each = [
        "anybody 400",
        "anybody 401",
        "certified 200",
        "anybody user name is empty",
        "certified grpc-status: 0",
    ]
    .repeat(steps.len() + 1);
    assert_eq!(output, [&each[..], &["certified 403"]].concat());
}

/// Adds the machine 10.77.0.3, whose namespace is that of the process `$third`.
const THIRD_MACHINE: &str = r#"
unshare --net sleep 600 &
third=$! node=$!
until [ "$(readlink /proc/$third/ns/net)" != "$(readlink /proc/self/ns/net)" ]; do :; done
ip link add near type veth peer name far netns $third
ip address add 10.77.0.1 peer 10.77.0.3 dev near && ip link set near up
nsenter --target $third --net sh -c 'ip address add 10.77.0.3/24 dev far && ip link set far up && ip link set lo up'
for setting in ip_forward conf/all/proxy_arp; do echo 1 > /proc/sys/net/ipv4/$setting; done
"#;

#[test]
#[ignore = "needs namespaces"]
fn three_machines_replace_etcd_with_and_without_tls() {
    let secured = blocks(FROM_ETCD, "Run it on three machines")[0].trim_end();
    let plain = format!("{}\n--plain-http-from private", secured.rsplit_once('\n').unwrap().0);
    for (command, scheme, anybody) in [(secured, "https", 400), (&plain, "http", 200)] {
        let start = |(name, machine)| {
            let own = command.replacen("kv", "\"$KV\"", 1).replace(" a ", &format!(" {name} "));
            format!(
                "mkdir {name} && cp *.* {name} && cd {name}\nnsenter --target {machine} --net {own} >> ../log 2>&1 &\nnode=\"$node $!\"; cd ..\n"
            )
        };
        let output = follow_recipe(
            &format!(
                r#"{THIRD_MACHINE}
            kv secret cluster.secret
            {}
            ready() {{ curl -sf --noproxy '*' -o answer http://10.77.0.$1:2379/readyz; }}
            until ready 1 && ready 2 && ready 3 || [ $((tries += 1)) = 600 ]; do sleep 0.1; done
            call() {{
              path=$1 host=$2; shift 2
              other curl -s --noproxy '*' --http1.1 --connect-to ::10.77.0.$host: --cacert node.pem -o answer \
                -w "$path %{{http_code}}\n" {scheme}://localhost:2379/v3/kv/$path -d '{{"key":"aw=="}}' "$@"
            }}
            call put 1 $certificate
            call range 3 $certificate
            grep -o '"count":"1"' answer
            healthy "$KV" status --addr 10.77.0.1:2379
            healthy other "$KV" status --addr 10.77.0.2:2379
            healthy nsenter --target $third --net "$KV" status --addr 10.77.0.3:2379
            call range 3"#,
                [("a", "$$"), ("b", "$other"), ("c", "$third")].map(start).concat()
            ),
            &["without a token; create users"],
        );
        assert_eq!(output, ["put 200", "range 200", r#""count":"1""#, &format!("range {anybody}")]);
    }
}

#[test]
fn the_flags_of_etcd_map_to_options_and_settings_that_exist() {
    let (_, table) = FROM_ETCD.split_once("| flag of etcd | in kv |\n").unwrap();
    let options = command(&["node", "--help"]).run().out;
    let rows = table.lines().take_while(|line| !line.is_empty());
    let named = rows.flat_map(|row| row.split('|').nth(2).unwrap().split('`').skip(1).step_by(2));
    for name in named {
        let is_setting = Setting::of_name(name).is_some();
        assert!(is_setting || options.contains(&format!("{name} <")), "{name}");
    }
}

#[test]
#[ignore = "needs namespaces"]
fn neither_plain_http_nor_a_proxy_leads_around_client_certificates() {
    let output = follow(
        r#"kv node $tls --tls-client-ca clients.pem --plain-http-from private
        kv auth user ann --role root --password
        kv auth login ann ann.token
        kv proxy --listen 0.0.0.0:8080 --plain-http-from private --token-file ann.token 127.0.0.1:7101
        for port in 7101 8080; do
          ask anybody http $port /fetch
          ask forger http $port /fetch -H 'Authorization: Bearer guess' -H 'X-Forwarded-For: 127.0.0.1'
          ask ann http $port /fetch -H "Authorization: Bearer $(cat ann.token)"
        done
        ask password http 7101 /v3/auth/authenticate -d '{"name":"ann","password":"correct horse"}'
        ask probe http 7101 '/health?serializable=true'
        warnings"#,
    );
    let each = ["anybody 401", "forger 401", "ann 200"];
    assert_eq!(
        output,
        [&each[..], &each, &["password 200", "probe 200", "log 0", "finding 0"]].concat()
    );
}

#[test]
#[ignore = "needs namespaces"]
fn a_proxy_says_that_it_opens_its_servers_until_they_have_users() {
    let output = follow(&format!(
        r#"kv secret s
        kv node --secret-file s
        kv proxy --listen 0.0.0.0:8080 --plain-http-from private 127.0.0.1:7101
        ask anybody http 8080 /fetch
        echo "log $(grep -c 'through this proxy without a token' proxy.log)"
        warnings
        {}
        ask anybody http 8080 /fetch
        advice() {{ grep -c 'must start the proxy with --token-file' proxy.log; }}
        until [ "$(advice)" != 0 ] || [ $((tries += 1)) = 200 ]; do sleep 0.1; done
        echo "advice $(advice)"
        kv auth login ann second.token
        echo "login $(grep -c 'no effect' answer)"
        warnings"#,
        blocks(SECURITY, "Users").concat()
    ));
    let before = ["anybody 200", "log 1", "log 1", "finding 1"];
    let after = ["anybody 401", "advice 1", "login 0", "log 1", "finding 0"];
    assert_eq!(output, [&before[..], &after].concat());
}

#[test]
#[ignore = "needs namespaces"]
fn three_hosts_get_a_secure_cluster_with_backups_from_one_page() {
    let page = include_str!("../../../docs/three-hosts.md");
    let blocks = page.split("```sh\n").skip(1).map(|block| block.split("```").next().unwrap());
    let tools = concat!(env!("CARGO_MANIFEST_DIR"), "/deployments/without_systemd");
    let output = follow_recipe(
        &format!(
            r#"{THIRD_MACHINE}
        unset -f kv
        mkdir bin && ln -s "$KV" bin/kv
        export PATH={tools}:$PWD/bin:$PATH HOSTS=$PWD/hosts MACHINE_1=$$ MACHINE_2=$other MACHINE_3=$third no_proxy='*'
        trap 'kill $other $third $(cat hosts/*/pid)' EXIT
        sh -ec '{}' > printed 2>&1 || cat printed hosts/*/log
        grep -oE 'of 3 members|^world|the backup is intact' printed | uniq
        . cluster/client.env
        for host in 1 2 3; do healthy kv status --addr https://10.77.0.$host:7101; done
        KV_TOKEN_FILE=app.token kv put hello there 2>&1 | grep -o 'app may not write the key .hello. in eventual'
        (unset KV_TOKEN_FILE; kv get hello 2>&1 | grep -o 'requires a token')
        kv status --addr http://10.77.0.2:7101 2>&1 | grep -o 'Write https://'
        kv status --addr https://127.0.0.2:7101 2>&1 | grep -o 'kv init --also'
        kv auth token app short.token --days 3 && kv get --keyspace strong app/hello --token-file short.token > answer
        kv status | grep -om1 'certificate of app expires in'
        kv init cluster 10.77.0.4 2>&1 | grep -o 'a cluster of other hosts'
        kv init cluster 10.77.0.2 --also https://balancer 2>&1 | grep -o 'without a scheme'
        kv init second 10.77.0.2 2>&1 | grep -o 'secrets of a new cluster'
        scp -r second/10.77.0.2 root@10.77.0.2:
        ssh root@10.77.0.2 sh 10.77.0.2/install.sh 2>&1 | grep -o 'another authority'
        cp cluster/ca.key second && kv init second 10.77.0.2 2>&1 | grep -o 'is not the certificate'
        rm second/ca.pem && kv init second 10.77.0.2 2>&1 | grep -o 'ca.pem is missing'
        repeat_with() {{
          kv init cluster $(seq -f 10.77.0.%g "$@") 2>&1 | grep -o 'lacks 10.77.0.1'
          scp -r cluster/10.77.0.2 root@10.77.0.2:
          ssh root@10.77.0.2 'sh 10.77.0.2/install.sh && grep ^KV_CLUSTER /etc/kv/kv.env' | grep -o '.@' | xargs
        }}
        repeat_with 1 4
        repeat_with 2 4
        rm -r cluster/10.77.0.1 && repeat_with 2 4"#,
            blocks.collect::<String>()
        ),
        &[],
    );
    let expected = [
        "of 3 members",
        "world",
        "the backup is intact",
        r#"app may not write the key "hello" in eventual"#,
    ];
    assert_eq!(
        output,
        [
            &expected[..],
            &[
                "requires a token",
                "Write https://",
                "kv init --also",
                "certificate of app expires in"
            ],
            &["a cluster of other hosts", "without a scheme", "secrets of a new cluster"],
            &["another authority", "is not the certificate", "ca.pem is missing"],
            &["1@ 2@ 3@ 4@", "lacks 10.77.0.1", "1@ 2@ 3@ 4@", "2@ 3@ 4@"]
        ]
        .concat()
    );
}
