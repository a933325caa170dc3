//! The weight and the zone of a member.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::model::error::Invalid;

/// The greatest weight of a member.
pub const WEIGHT_MAX: u8 = 16;

/// The maximum length of the name of a zone, in bytes.
const ZONE_BYTES_MAX: usize = 64;

/// What decides how many partitions a member gets, and which ones. Each node states it when it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// How large its share of the partitions is, compared with other members: from 1 to [`WEIGHT_MAX`].
    pub weight: u8,
    /// The zone that it is in: the name of machines that can fail together. Empty if it fails on its own.
    pub zone: String,
}

impl Default for Placement {
    fn default() -> Self {
        Self { weight: 1, zone: String::new() }
    }
}

impl Placement {
    /// Checks the weight, and the length of the zone's name. The error says what is allowed.
    pub fn check(&self) -> Result<(), Invalid> {
        if !(1..=WEIGHT_MAX).contains(&self.weight) {
            return Err(Invalid::Weight { weight: self.weight, max: WEIGHT_MAX });
        }
        if self.zone.len() > ZONE_BYTES_MAX {
            return Err(Invalid::ZoneName {
                bytes: self.zone.len() as u64,
                max: ZONE_BYTES_MAX as u64,
            });
        }
        Ok(())
    }
}
