/** Tests that the stage draws plain data. No WebAssembly is loaded here. */
import type { Picture, Server } from 'kv-wasm';
import { render } from 'svelte/server';
import { expect, test } from 'vitest';
import { castOf, FORMS, islandsOf, planOf, ringOrder, sideOf } from './layout';
import Stage from './Stage.svelte';

function pictureOf(...servers: Partial<Server>[]): Picture {
  const plain = {
    zone: '',
    state: 'up',
    owns: false,
    chips: [],
    proposed: [],
    note: '',
    badges: [],
    leads: false,
    timer: undefined,
  };
  return {
    servers: servers.map((server, index) => ({ ...plain, name: `n${index + 1}`, ...server }) as Server),
    ...{ clients: [], messages: [], traffic: [], cuts: [], tuned: [], written: [], read: [] },
    ...{ has_keys: true, figures: [], distances: [] },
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
  for (const form of FORMS)
    for (const count of [1, 2, 3, 4]) {
      const { seats } = planOf(form, 5, Array(count).fill(1));
      const gaps = seats.flatMap((a, index) => seats.slice(0, index).map((b) => Math.hypot(a.x - b.x, a.y - b.y)));
      expect(Math.min(...gaps)).toBeGreaterThan(24);
    }
});

test('servers are apart only if no way joins them, and each island stays together', () => {
  const cast = [0, 1, 2, 3];
  const cuts = (...pairs: [number, number][]) =>
    pairs.flatMap(([a, b]): Picture['cuts'] => [
      [a, b],
      [b, a],
    ]);
  expect(islandsOf(cast, cuts([0, 1], [0, 2]))).toEqual([0, 0, 0, 0]);
  expect(islandsOf(cast, [...cuts([0, 1], [0, 2]), [0, 3]])).toEqual([0, 0, 0, 0]);
  const islands = islandsOf(cast, cuts([0, 1], [0, 3], [2, 1], [2, 3]));
  expect([islands, ringOrder(cast, islands, [])]).toEqual([
    [0, 1, 0, 1],
    [0, 2, 1, 3],
  ]);
  expect([[], [1]].map((homes) => ringOrder(cast, [0, 1, 0, 0], homes))).toEqual([cast, [0, 2, 3, 1]]);
});

test('a line splits off its smaller side, if it has two', () => {
  const servers = [0, 10, 20].map((x) => ({ x, y: 0 }));
  const sideAt = (x: number) => sideOf(servers, { x, y: -5 }, { x, y: 5 });
  expect([sideAt(5), sideAt(15), sideAt(25)]).toEqual([[0], [2], []]);
});
