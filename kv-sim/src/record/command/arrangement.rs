//! The text of the command `arrange`.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use kv_core::model::ring::Placement;

use super::{Pairs, name, node_of};
use crate::testbed::arrangement::Arrangement;
use crate::testbed::config::{ActionRefused, refuse};

impl Arrangement {
    /// Parses pairs such as `members=1:east,2:west ring=n1,n2,… strong=n1-n2 causal=n1-n2`.
    pub(crate) fn parse(pairs: &Pairs<'_>) -> Result<Self, ActionRefused> {
        let mut arrangement = Self::default();
        for (part, list) in pairs {
            for item in list.split(',').filter(|item| !item.is_empty()) {
                let nodes = || item.split('-').map(node_of).collect::<Result<_, _>>();
                match (*part, item.split_once(':').map(|(weight, zone)| (weight.parse(), zone))) {
                    ("members", Some((Ok(weight), zone))) => {
                        arrangement.placements.push(Placement { weight, zone: zone.into() })
                    }
                    ("ring", None) => arrangement.ring.push(node_of(item)?),
                    ("strong", None) => arrangement.strong.push(nodes()?),
                    ("causal", None) => arrangement.causal.push(nodes()?),
                    _ => return refuse(format!("arrange does not understand {part}={item}")),
                }
            }
        }
        Ok(arrangement)
    }
}

impl fmt::Display for Arrangement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = |nodes: &[u16], separator| {
            nodes.iter().copied().map(name).collect::<Vec<_>>().join(separator)
        };
        let members: Vec<String> =
            self.placements.iter().map(|it| format!("{}:{}", it.weight, it.zone)).collect();
        write!(f, "members=\"{}\" ring=\"{}\"", members.join(","), nodes(&self.ring, ","))?;
        [("strong", &self.strong), ("causal", &self.causal)].into_iter().try_for_each(
            |(part, shards)| {
                write!(
                    f,
                    " {part}=\"{}\"",
                    shards.iter().map(|it| nodes(it, "-")).collect::<Vec<_>>().join(",")
                )
            },
        )
    }
}
