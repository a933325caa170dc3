//! A cache of the *objects* that simulated nodes store under eventual keys: each key's siblings and version vector.
//!
//! Drawing a frame of the web page asks for these many times, and few frames change them. So a node's store is read
//! again only after the node has written, or after an action of the simulator, which may have restarted the node or
//! damaged its disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use kv_core::model::id::LogPosition;
use kv_core::model::version::{Dot, Object};
use kv_sim::World;

/// The cache, by node.
#[derive(Clone, Default)]
pub(super) struct Objects(RefCell<BTreeMap<u16, NodeCache>>);

/// What has been read from one node.
#[derive(Clone, Default)]
struct NodeCache {
    /// The state for which the cached keys are valid.
    version: Option<StoreVersion>,
    keys: BTreeMap<Vec<u8>, CachedKey>,
}

/// The number of the simulator's actions, and the end of a node's log. The node's store can only change if one of the
/// two does.
#[derive(Clone, Copy, PartialEq)]
struct StoreVersion {
    actions: usize,
    log_end: LogPosition,
}

/// What has been read about one key.
#[derive(Clone)]
struct CachedKey {
    object: Option<Rc<Object>>,
    /// For each write that was asked about: whether the node knows that it was replaced.
    replaced: BTreeMap<Dot, bool>,
}

impl Objects {
    pub(super) fn get(&self, world: &World, node: u16, key: &[u8]) -> Option<Rc<Object>> {
        self.with_cached(world, node, key, |cached| cached.object.clone())?
    }

    /// Whether a running node knows that a write was replaced.
    ///
    /// A node that has seen a write but does not hold its value knows that it was replaced, even once the tombstone
    /// of a delete is gone. The exception is a node whose disk is damaged at that key.
    pub(super) fn knows_replaced(&self, world: &World, node: u16, key: &[u8], write: Dot) -> bool {
        let Some((running, disk)) = world.node(node).zip(world.disk(node)) else { return false };

        let knows = |CachedKey { object, replaced }: &mut CachedKey| {
            *replaced.entry(write).or_insert_with(|| {
                let holds_value =
                    object.as_ref().is_some_and(|object| object.live().any(|dot| dot == write));
                // A key that the node has lost to disk damage is absent too, but was not replaced.
                !holds_value
                    && disk.inspect(|disk| running.inspect().has_seen(key, write, disk))
                    && !world.is_lost(node, key)
            })
        };
        self.with_cached(world, node, key, knows) == Some(true)
    }

    /// Lets `look` see what is cached for a key, and reads the key first if necessary. Returns `None` unless the node
    /// runs.
    fn with_cached<T>(
        &self,
        world: &World,
        node: u16,
        key: &[u8],
        look: impl FnOnce(&mut CachedKey) -> T,
    ) -> Option<T> {
        let log_end = world.node(node)?.store().end();
        let version = Some(StoreVersion { actions: world.actions().len(), log_end });

        let mut nodes = self.0.borrow_mut();
        let cache = nodes.entry(node).or_default();
        if cache.version != version {
            cache.version = version;
            cache.keys.clear();
        }

        if !cache.keys.contains_key(key) {
            let object = world.object(node, key).map(Rc::new);
            cache.keys.insert(key.into(), CachedKey { object, replaced: BTreeMap::new() });
        }
        cache.keys.get_mut(key).map(look)
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::time::Micros;
    use kv_sim::{Action, SimConfig};

    use super::*;

    #[test]
    fn after_each_event_it_agrees_with_the_stores() {
        let config = SimConfig::default().with_pairs(&[("nodes", "3")]).unwrap();
        let mut world = World::new(config).unwrap();
        let objects = Objects::default();
        world.run_until(world.now() + Micros::from_millis(5_000), u64::MAX);

        let mut found = 0;
        for command in ["put n1 a 1", "crash n2", "put n3 a 2", "restart n2", "delete n1 a"] {
            world.act(Action::parse(&world, command).unwrap()).unwrap();
            for _ in 0..200 {
                for node in 0..3 {
                    let stored = world.object(node, b"a");
                    assert_eq!(objects.get(&world, node, b"a").as_deref(), stored.as_ref());
                    if stored.is_some() {
                        found += 1;
                    }
                }
                world.step();
            }
        }
        assert!(found > 0);
    }
}
