//! The APIs that a node serves beside its own `/v1`, so that clients written for other stores work unchanged.
//!
//! Each module imitates the paths, bodies and errors of one such API, and keeps its data in one of kv's keyspaces:
//! `items` and `pairs` in `eventual`, `causal` in `causal`, and `dkv` and `etcd` in `strong`.

pub(crate) mod causal;
pub(crate) mod dkv;
pub(crate) mod etcd;
pub(crate) mod items;
pub(crate) mod pairs;
