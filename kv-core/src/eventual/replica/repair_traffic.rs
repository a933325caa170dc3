//! Counts the bytes of hinted handoff and anti-entropy, so that repairs leave room on the network for clients.
//!
//! Each message of these repairs is recorded here, whether it is sent or received. None is held back. Instead, the
//! repairs ask [`Traffic::is_within_rate_limit`] before they begin to send more.

use crate::eventual::Env;
use crate::eventual::throttle::Throttle;
use crate::model::id::{LogPosition, NodeId, PartitionId};
use crate::model::message::eventual::EventualMessage;
use crate::model::message::eventual::anti_entropy::AntiEntropy;
use crate::model::settings::Setting;
use crate::primitives::codec;

/// The traffic of repairs, in both directions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Traffic {
    /// All bytes since the node started, for its status.
    bytes: u64,
    throttle: Throttle,
}

impl Traffic {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether the recent traffic is low enough for another step of the repairs.
    pub(crate) fn is_within_rate_limit(&self, env: &Env<'_>) -> bool {
        let rate = env.settings.get(Setting::RepairBytesPerSecond);
        self.throttle.time_to_wait(env.now.mono, rate).is_none()
    }

    /// Sends a message of anti-entropy once the log is durable up to `after`.
    pub(crate) fn send(
        &mut self,
        env: &mut Env<'_>,
        to: NodeId,
        about: Option<PartitionId>,
        after: LogPosition,
        message: AntiEntropy,
    ) {
        self.record(env, &message);
        let message = EventualMessage::AntiEntropy(message);
        env.out.send(to, about, after, message);
    }

    /// Counts a message that was sent or received.
    pub(crate) fn record(&mut self, env: &Env<'_>, message: &AntiEntropy) {
        let bytes = codec::encode(message).len() as u64;
        self.bytes += bytes;

        // Merkle hashes are sent only once in each interval of anti-entropy. If they counted against the limit, they
        // could use all of it, and nothing would ever be repaired.
        if !matches!(message, AntiEntropy::Roots(_) | AntiEntropy::Buckets { .. }) {
            let rate = env.settings.get(Setting::RepairBytesPerSecond);
            self.throttle.record(bytes, env.now.mono, rate);
        }
    }
}
