//! TCP relays that damage what they forward, as a broken network card or firewall does.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use kv_core::util::rng::Rng;
use kv_tests::wait_for;

/// While damage is due, it hits one of this many pieces.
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
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (wire, node) = (self.clone(), node.to_owned());
        thread::spawn(move || {
            for dialled in listener.incoming().flatten() {
                let Ok(reached) = TcpStream::connect(&node) else { continue };
                wire.forward(dialled.try_clone().unwrap(), reached.try_clone().unwrap());
                wire.forward(reached, dialled);
            }
        });
        address
    }

    /// Returns once each kind of damage has hit.
    pub(super) fn damage(&self) {
        let all = [Damage::FlippedBit, Damage::LostBytes, Damage::RepeatedBytes, Damage::Closed];
        self.0.lock().unwrap().damage = all.into();
        wait_for("all damage is done", 0, || self.0.lock().unwrap().damage.len());
    }

    fn forward(&self, from: TcpStream, to: TcpStream) {
        let wire = self.clone();
        thread::spawn(move || {
            // However one direction ends, it takes the other with it.
            let _ = wire.copy(&from, &to);
            let _ = to.shutdown(Shutdown::Both);
        });
    }

    fn copy(&self, mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
        to.set_nodelay(true)?;
        let mut buffer = [0; 16 << 10];
        while let mut length @ 1.. = from.read(&mut buffer)? {
            match self.draw(length) {
                Some((Damage::FlippedBit, at)) => buffer[at] ^= 1 << (at % 8),
                Some((Damage::LostBytes, at)) => length = at,
                Some((Damage::RepeatedBytes, at)) => to.write_all(&buffer[..=at])?,
                Some((Damage::Closed, at)) => return to.write_all(&buffer[..at]),
                None => {}
            }
            to.write_all(&buffer[..length])?;
        }
        Ok(())
    }

    fn draw(&self, length: usize) -> Option<(Damage, usize)> {
        let Due { damage, rng } = &mut *self.0.lock().unwrap();
        let damage = damage.pop_if(|_| rng.below(ODDS) == 0)?;
        Some((damage, rng.below(length as u64) as usize))
    }
}
