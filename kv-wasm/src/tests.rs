//! The tests that run as WebAssembly in a browser.

mod interface;
mod parity;

wasm_bindgen_test::wasm_bindgen_test_configure!(run_in_browser);
