//! The programs in `examples`.

use kv_tests::{Cluster, Execute, Ran, free_address, python};

fn run(name: &str, nodes: &[&str]) -> Ran {
    let script = format!("{}/../examples/{name}.py", env!("CARGO_MANIFEST_DIR"));
    python().args(["-B", &script]).args(nodes).env("no_proxy", "*").run()
}

#[test]
#[ignore = "needs Python"]
fn the_cart_keeps_all_items_with_a_context_although_a_node_is_down() {
    let (cluster, down) = (Cluster::start(3), free_address());
    let nodes = cluster.nodes.iter().map(|it| it.address.as_str());
    let output = run("cart", &Vec::from_iter([down.as_str()].into_iter().chain(nodes))).ok();
    assert!(output.starts_with("with KV-Context: 60 of 60 items\nwithout it: "), "{output}");
}

#[test]
#[ignore = "needs Python"]
fn the_election_fences_off_an_old_leader_although_a_node_is_down() {
    let cluster = Cluster::start(1);
    let output = run("election", &[&free_address(), &cluster.nodes[0].address]).ok();
    assert!(output.ends_with("b leads\nb's write is accepted\na's write is refused\n"), "{output}");
}

#[test]
#[ignore = "needs Python"]
fn the_examples_say_which_arguments_they_need() {
    for name in ["cart", "election"] {
        run(name, &[]).says(2, "HOST:PORT");
    }
}
