/**
 * A cart that loses an item when the network splits, and its cure. No server is needed:
 *
 *     npm install PATH/TO/kv-client-0.6.0.tgz
 *     node --test cart.test.js
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { simulate } from 'kv-client';

const itemsOf = (carts) => [...new Set(carts.flatMap((cart) => JSON.parse(cart)))].sort();

/** The bug: of several concurrent carts, this keeps only the newest. */
const addToNewest = (carts, item) => JSON.stringify([...itemsOf(carts.slice(0, 1)), item]);

/** The cure: this merges them all. */
const addToAll = (carts, item) => JSON.stringify([...itemsOf(carts), item]);

async function shopDuringSplit(t, add) {
  // Each side of a split accepts writes, and a read asks all nodes once they are together again.
  const cluster = await simulate({ nodes: 3, seed: 7, settings: { read_quorum: 1, write_quorum: 1 } });
  const phone = cluster.client({ nodes: ['n1'] }).eventual();
  const laptop = cluster.client({ nodes: ['n3'] }).eventual();

  cluster.split(['n1'], ['n2', 'n3']);
  await phone.update('cart', (carts) => add(carts, 'milk'));
  await laptop.update('cart', (carts) => add(carts, 'eggs'));

  cluster.heal();
  await cluster.set({ read_quorum: 3 });
  await phone.update('cart', (carts) => add(carts, 'tea'));

  const cart = await phone.get('cart');
  t.diagnostic(`Watch this run: ${await cluster.link()}`);
  return itemsOf(cart.values);
}

test('a cart that ignores siblings loses the milk', async (t) => {
  assert.deepEqual(await shopDuringSplit(t, addToNewest), ['eggs', 'tea']);
});

test('a cart that merges siblings keeps all items', async (t) => {
  assert.deepEqual(await shopDuringSplit(t, addToAll), ['eggs', 'milk', 'tea']);
});
