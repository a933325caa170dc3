//! Code that several tests share: it runs nodes as processes, sends HTTP requests, reads event streams, puts
//! load on `eventual` and `strong`, and derives batches for stores.

pub mod batches;
pub mod cluster;
pub mod etcd;
pub mod events;
pub mod eventual_load;
pub mod history;
pub mod http;
pub mod load;
pub mod mgmt;
pub mod process;
pub mod strong_load;
