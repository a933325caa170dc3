//! The tests that run as WebAssembly, in a browser or in Node.js.

mod interface;
mod parity;

#[cfg(not(tests_in_node))]
wasm_bindgen_test::wasm_bindgen_test_configure!(run_in_browser);
