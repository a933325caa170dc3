//! What the running nodes store under eventual keys.
//!
//! Each frame asks for that many times, and few frames change it. So a node's store is read again only after the node
//! has written, or after an action, which may have restarted it or damaged its disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use kv_core::model::id::LogPosition;
use kv_core::model::version::{Dot, Object};
use kv_sim::World;

#[derive(Clone, Default)]
pub(super) struct Objects(RefCell<BTreeMap<u16, Readings>>);

/// What has been read from one node.
#[derive(Clone, Default)]
struct Readings {
    /// The number of actions and the end of its log at that time.
    at: Option<(usize, LogPosition)>,
    keys: BTreeMap<Vec<u8>, Reading>,
}

#[derive(Clone)]
struct Reading {
    object: Option<Rc<Object>>,
    replaced: BTreeMap<Dot, bool>,
}

impl Objects {
    pub(super) fn get(&self, world: &World, node: u16, key: &[u8]) -> Option<Rc<Object>> {
        self.with(world, node, key, |it| it.object.clone())?
    }

    /// A node that has seen a write but does not hold its value knows that it was replaced, even once the tombstone
    /// of a delete is gone.
    pub(super) fn knows_replaced(&self, world: &World, node: u16, key: &[u8], write: Dot) -> bool {
        let Some((running, disk)) = world.node(node).zip(world.disk(node)) else { return false };
        let knows = |Reading { object, replaced }: &mut Reading| {
            *replaced.entry(write).or_insert_with(|| {
                !object.as_ref().is_some_and(|it| it.live().any(|dot| dot == write))
                    && disk.inspect(|disk| running.inspect().has_seen(key, write, disk))
                    && !world.is_lost(node, key)
            })
        };
        self.with(world, node, key, knows) == Some(true)
    }

    /// `None` unless the node runs.
    fn with<T>(
        &self,
        world: &World,
        node: u16,
        key: &[u8],
        look: impl FnOnce(&mut Reading) -> T,
    ) -> Option<T> {
        let at = Some((world.actions().len(), world.node(node)?.store().end()));
        let mut nodes = self.0.borrow_mut();
        let readings = nodes.entry(node).or_default();
        if std::mem::replace(&mut readings.at, at) != at {
            readings.keys.clear();
        }
        if !readings.keys.contains_key(key) {
            let object = world.object(node, key).map(Rc::new);
            readings.keys.insert(key.into(), Reading { object, replaced: BTreeMap::new() });
        }
        readings.keys.get_mut(key).map(look)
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
        let (mut world, objects) = (World::new(config).unwrap(), Objects::default());
        world.run_until(world.now() + Micros::from_millis(5_000), u64::MAX);
        let mut found = 0;
        for command in ["put n1 a 1", "crash n2", "put n3 a 2", "restart n2", "delete n1 a"] {
            world.act(Action::parse(&world, command).unwrap()).unwrap();
            for _ in 0..200 {
                for node in 0..3 {
                    let stored = world.object(node, b"a");
                    assert_eq!(objects.get(&world, node, b"a").as_deref(), stored.as_ref());
                    found += u32::from(stored.is_some());
                }
                world.step();
            }
        }
        assert!(found > 0);
    }
}
