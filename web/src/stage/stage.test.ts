/** Tests that the stage draws plain data. No WebAssembly is loaded here. */
import type { Picture, Server } from 'kv-wasm';
import { render } from 'svelte/server';
import { expect, test } from 'vitest';
import { castOf, ring, seats, sideOf } from './layout';
import Stage from './Stage.svelte';

function pictureOf(...servers: Partial<Server>[]): Picture {
  const plain = { zone: '', state: 'up', owns: false, chips: [], note: '', badges: [], leads: false, timer: undefined };
  return {
    servers: servers.map((server, index) => ({ ...plain, name: `n${index + 1}`, ...server }) as Server),
    ...{ clients: [], messages: [], traffic: [], cuts: [], tuned: [], written: [], read: [] },
    ...{ figures: [], distances: [] },
  };
}

test('servers are drawn with their own names and zones', () => {
  const picture = pictureOf({ name: 'db-a', zone: 'east', chips: [{ text: '<b>', tone: 'old' }] }, { state: 'down' });
  const { body } = render(Stage, { props: { picture } });
  expect(body).toContain('db-a, east, has &lt;b> (old)');
  expect(body).toContain('n2, crashed');
});

test('in a large cluster, the owners have full size ', () => {
  const picture = pictureOf(...Array.from({ length: 100 }, (_, node) => ({ owns: node % 40 === 7 })));
  expect(castOf(picture)).toEqual([7, 47, 87]);
});

test('clients keep apart, however many share a server', () => {
  for (const count of [1, 2, 3, 4]) {
    const all = seats(Array(count).fill(ring(5, true)[1]));
    const gaps = all.flatMap((a, index) => all.slice(0, index).map((b) => Math.hypot(a.x - b.x, a.y - b.y)));
    expect(Math.min(...gaps)).toBeGreaterThan(33);
  }
});

test('a line splits off its smaller side, if it has two', () => {
  const servers = [0, 10, 20].map((x) => ({ x, y: 0 }));
  const sideAt = (x: number) => sideOf(servers, { x, y: -5 }, { x, y: 5 });
  expect([sideAt(5), sideAt(15), sideAt(25)]).toEqual([[0], [2], []]);
});
