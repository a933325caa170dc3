//! TCP relays that damage what they forward, as a broken network card or firewall does.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};

use kv_core::primitives::rng::Rng;
use kv_native::local::relay::{self, Link};
use kv_tests::wait_for;

/// While damage is due, it hits one of this many chunks.
const ODDS: u64 = 8;

/// What happens at a random byte of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) enum Damage {
    FlippedBit,
    LostBytes,
    RepeatedBytes,
    Closed,
}

/// A set of relays. They run until the test process ends.
#[derive(Clone)]
pub(super) struct Wire(Arc<Mutex<Due>>);

struct Due {
    damage: Vec<Damage>,
    rng: Rng,
}

impl Wire {
    pub(super) fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(Due { damage: Vec::new(), rng: Rng::new(seed) })))
    }

    /// Starts a relay to a node, and returns its address.
    pub(super) fn relay(&self, node: &str) -> String {
        let wire = self.clone();
        relay::start(node, Link::default(), move |_, chunk| wire.filter(chunk)).unwrap()
    }

    /// Returns once each kind of damage has hit.
    pub(super) fn damage(&self) {
        let all = [Damage::FlippedBit, Damage::LostBytes, Damage::RepeatedBytes, Damage::Closed];
        self.0.lock().unwrap().damage = all.into();
        wait_for("all damage is done", 0, || self.0.lock().unwrap().damage.len());
    }

    fn filter(&self, chunk: &mut Vec<u8>) -> ControlFlow<()> {
        match self.draw(chunk.len()) {
            Some((Damage::FlippedBit, at)) => chunk[at] ^= 1 << (at % 8),
            Some((Damage::LostBytes, at)) => chunk.truncate(at),
            Some((Damage::RepeatedBytes, at)) => *chunk = [&chunk[..=at], &chunk[..]].concat(),
            Some((Damage::Closed, at)) => {
                chunk.truncate(at);
                return ControlFlow::Break(());
            }
            None => {}
        }
        ControlFlow::Continue(())
    }

    fn draw(&self, length: usize) -> Option<(Damage, usize)> {
        let Due { damage, rng } = &mut *self.0.lock().unwrap();
        let damage = damage.pop_if(|_| rng.below(ODDS) == 0)?;
        Some((damage, rng.below(length as u64) as usize))
    }
}
