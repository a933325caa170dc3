//! Tests of Raft on simulated disks, clocks and networks.
//!
//! | file | what it tests or contains |
//! | --- | --- |
//! | `harness` | a simulated cluster, and the invariants that are checked after every step |
//! | `basics` | an election, a write, a read and a crash; read this first |
//! | `attacks` | random faults from many seeds |
//! | `busy_store` | writes that must wait |
//! | `changes` | membership changes |
//! | `elections` | how long a group is without a leader |
//! | `reads` | reads while messages are late or lost |
//! | `scenarios`, `scripts` | scripted scenarios with recorded transcripts |

mod attacks;
mod basics;
mod bugs;
mod busy_store;
mod changes;
mod elections;
mod harness;
mod reads;
mod scenarios;
mod scripts;
