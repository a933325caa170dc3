//! Lets the same tests run with `wasm-pack test --node` and with `wasm-pack test --chrome`.
//!
//! wasm-bindgen-test fixes the place at compile time, and skips all tests if it is asked for another one.

/// wasm-pack sets this variable for `--node`.
const ONLY_NODE: &str = "WASM_BINDGEN_TEST_ONLY_NODE";

fn main() {
    println!("cargo::rerun-if-env-changed={ONLY_NODE}");
    println!("cargo::rustc-check-cfg=cfg(tests_in_node)");
    if std::env::var_os(ONLY_NODE).is_some() {
        println!("cargo::rustc-cfg=tests_in_node");
    }
}
