//! The protocol when nodes join, move, restart and fail, and when they receive invalid input.
//!
//! Each test controls the network by hand ([`net`]): it decides which messages are held back, and when a node
//! loses power or its disk.

mod background_work;
mod basics;
mod batch;
mod boundary;
mod busy_watch;
mod calls;
mod causal;
mod census;
mod chaos;
mod checks;
mod contexts;
mod copy_on_write;
mod cursors;
mod damaged_shards;
mod damaged_tables;
mod detours;
mod expired_siblings;
mod feeds;
mod followers;
mod founding;
mod frames;
mod handed_over;
mod hedging;
mod invalid_input;
mod lifetimes;
mod membership;
mod moves;
mod net;
mod options;
mod plain_writes;
mod quorum;
mod repair;
mod request_rules;
mod requests;
mod scan;
mod sessions;
mod slow_reads;
mod stragglers;
mod strong;
mod undecodable;
mod upgrades;
mod watch;
