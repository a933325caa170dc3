//! Runs as text: the commands of scripts, the transcripts of their answers, and share links.

pub mod command;
pub mod share_link;
pub mod transcript;
