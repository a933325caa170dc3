/** Tests that the stage draws plain data. No WebAssembly is loaded here. */
import fc from 'fast-check';
import type { Picture, Server } from 'kv-wasm';
import { render } from 'svelte/server';
import { expect, test } from 'vitest';
import { fittedPlan, overlaps } from './fitted-plan';
import { between, cracks, FORMS, islandsOf, planOf, RING_SERVERS_MAX, sideOf, type Form, type Point } from './layout';
import { Scenery } from './scenery';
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
    ...{ clients: [], messages: [], traffic: [], shards: [], cuts: [], tuned: [], written: [], read: [] },
    ...{ has_keys: true, figures: [], distances: [] },
  };
}

test('servers are drawn with their own names and zones', () => {
  const picture = pictureOf({ name: 'db-a', zone: 'east', chips: [{ text: '<b>', tone: 'old' }] }, { state: 'down' });
  const { body } = render(Stage, { props: { picture } });
  expect(body).toContain('db-a, east, has &lt;b> (old)');
  expect(body).toContain('n2, crashed');
});

test('up to a hundred servers fit the stage of a phone and of a laptop, also in shards', () => {
  for (const room of [
    { x: 378, y: 220 },
    { x: 720, y: 400 },
  ])
    for (let count = 1; count <= 100; count += 1) {
      const all = Array.from({ length: count }, (_, node) => node);
      const shards = all.filter((node) => node % 3 === 0).map((first) => all.slice(first, first + 3));
      for (const groups of [[all], shards]) {
        const plan = fittedPlan(room, groups, 0);
        expect(plan.places).toHaveLength(count);
        expect(overlaps(plan), `${count} servers in ${groups.length} groups`).toBe(false);
      }
    }
});

test('two shards stand side by side on a low stage, where rows would hide their cables', () => {
  const shards = [
    [0, 1, 2],
    [3, 4, 5],
  ];
  const { detail, panels } = fittedPlan({ x: 626, y: 343 }, shards, 0);
  expect(detail).toBe('all');
  expect(panels.map(({ x }) => x)).toEqual([0, 50]);
});

test('a split moves neither a server nor a client, and no crack crosses a cable that works', () => {
  const orientation = (a: Point, b: Point, c: Point) =>
    Math.sign((b.x - a.x) * (c.y - a.y) - (b.y - a.y) * (c.x - a.x));
  const cross = (a: Point, b: Point, c: Point, d: Point) =>
    orientation(a, b, c) !== orientation(a, b, d) && orientation(c, d, a) !== orientation(c, d, b);
  const sceneryOf = (picture: Picture) => new Scenery(Scenery.keyOf(picture, { x: 0, y: 0 }));
  const whole = { ...pictureOf({}, {}, {}, {}, {}), clients: [{ node: 3 }, { node: 1 }] } as Picture;

  for (const lone of whole.servers.keys()) {
    const others = [...whole.servers.keys()].filter((node) => node !== lone);
    const cuts = others.flatMap((node): Picture['cuts'] => [
      [lone, node],
      [node, lone],
    ]);
    const split = sceneryOf({ ...whole, cuts });
    expect(split.plans).toEqual(sceneryOf(whole).plans);

    const { places } = split.plans.wide;
    for (const crack of cracks(split.plans.wide, split.islands))
      for (const [a, b] of split.cables.filter((cable) => !cable.includes(lone)))
        expect(crack.slice(1).some((to, leg) => cross(crack[leg]!, to, places[a]!, places[b]!))).toBe(false);
  }
});

/** The picture of a whole cluster, whose servers are dealt out to its shards in turn. The last ones may be in none. */
function wholeClusterOf(count: number, shardCount: number, unassigned: number, cuts: Picture['cuts']): Picture {
  const servers = Array<Partial<Server>>(count).fill({ stats: { keys: 0, behind: 0, hints: 0, load: [] } });
  const members = [...servers.keys()].slice(0, Math.max(count - unassigned, 1));
  const shards = Array.from({ length: shardCount }, (_, shard) =>
    members.filter((node) => node % shardCount === shard),
  );
  return { ...pictureOf(...servers), shards: shards.filter((shard) => shard.length > 0), cuts };
}

/** The knobs whose centre lies on a server or on another knob, when an em has this many pixels. */
function coveredKnobs(scenery: Scenery, form: Form, emPx: number): string[] {
  const { size, places } = scenery.plans[form];
  const inEm = ({ x, y }: Point) => ({ x: (x * size.x) / 100, y: (y * size.y) / 100 });
  const knobs = scenery.cables.flatMap(([a, b], cable) => {
    const centre = between(places[a]!, places[b]!, scenery.knobOf(form, cable));
    return scenery.hasKnob(cable) ? { name: `n${a + 1}–n${b + 1}`, ...inEm(centre) } : [];
  });

  const { side, up, down } = scenery.reach;
  const radius = Math.max(0.8, 12 / emPx);
  const covered = knobs.filter((knob) => {
    const isOnServer = places
      .map(inEm)
      .some(({ x, y }) => Math.abs(knob.x - x) <= side && y - up <= knob.y && knob.y <= y + down);
    const isOnKnob = knobs.some((other) => other !== knob && Math.hypot(other.x - knob.x, other.y - knob.y) <= radius);
    return isOnServer || isOnKnob;
  });
  return covered.map(({ name }) => name);
}

const cablesWithoutKnob = (scenery: Scenery) => scenery.cables.filter((_, cable) => !scenery.hasKnob(cable));

test('in a figure of the book, each cable has a knob on a point of its own', () => {
  for (let count = 1; count <= RING_SERVERS_MAX; count += 1)
    for (let clientCount = 0; clientCount <= 4; clientCount += 1) {
      const clients = Array.from({ length: clientCount }, (_, client) => ({ node: client % count }));
      const picture = { ...pictureOf(...Array(count).fill({})), clients } as Picture;
      const scenery = new Scenery(Scenery.keyOf(picture, { x: 0, y: 0 }));

      expect(cablesWithoutKnob(scenery), `${count} servers`).toEqual([]);
      for (const form of FORMS) expect(coveredKnobs(scenery, form, 12), `${count} servers, ${form}`).toEqual([]);
    }
});

test('in a whole cluster, no knob lies on a server or on another knob, whatever the room, the shards and the cuts', () => {
  const anyNode = fc.nat(99);
  const clusters = fc.record({
    count: fc.oneof(fc.integer({ min: 1, max: 12 }), fc.integer({ min: 1, max: 100 })),
    shardCount: fc.oneof(fc.nat(4), fc.nat(33)),
    unassigned: fc.nat(2),
    cutEnds: fc.array(fc.tuple(anyNode, anyNode), { maxLength: 20 }),
    room: fc.record({ x: fc.integer({ min: 300, max: 1_600 }), y: fc.integer({ min: 200, max: 900 }) }),
  });

  const property = fc.property(clusters, ({ count, shardCount, unassigned, cutEnds, room }) => {
    const cuts = cutEnds.map(([from, to]): [number, number] => [from % count, to % count]);
    const picture = wholeClusterOf(
      count,
      shardCount,
      unassigned,
      cuts.filter(([from, to]) => from !== to),
    );
    const scenery = new Scenery(Scenery.keyOf(picture, room));
    expect(coveredKnobs(scenery, 'wide', room.x / scenery.plans.wide.size.x)).toEqual([]);
  });
  fc.assert(property, { seed: 1, numRuns: 500 });
});

test('on a laptop, each cable of one ring or of two small shards has a knob, which a cut does not move', () => {
  const rooms = [
    { x: 610, y: 305 },
    { x: 620, y: 345 },
    { x: 800, y: 400 },
  ];
  for (const room of rooms)
    for (const [shardCount, countMax] of [
      [0, RING_SERVERS_MAX],
      [2, 6],
    ] as const)
      for (let count = 2; count <= countMax; count += 1) {
        const sceneryOf = (cuts: Picture['cuts']) =>
          new Scenery(Scenery.keyOf(wholeClusterOf(count, shardCount, 0, cuts), room));
        const knobsOf = (scenery: Scenery) => scenery.cables.map((_, cable) => scenery.styleOfKnob(cable));

        expect(sceneryOf([]).cables).toHaveLength((count * (count - 1)) / 2);
        expect(cablesWithoutKnob(sceneryOf([])), `${count} servers, ${shardCount} shards, ${room.y} px`).toEqual([]);
        expect(knobsOf(sceneryOf([[0, 1]]))).toEqual(knobsOf(sceneryOf([])));
      }
});

test('clients keep apart, however many share a server', () => {
  for (const form of FORMS)
    for (const count of [1, 2, 3, 4]) {
      const { seats } = planOf(form, 5, Array(count).fill(1));
      const distances = seats.flatMap((a, index) => seats.slice(0, index).map((b) => Math.hypot(a.x - b.x, a.y - b.y)));
      expect(Math.min(...distances)).toBeGreaterThan(24);
    }
});

test('servers are apart only if no way joins them', () => {
  const nodes = [0, 1, 2, 3];
  const cuts = (...pairs: [number, number][]) =>
    pairs.flatMap(([a, b]): Picture['cuts'] => [
      [a, b],
      [b, a],
    ]);
  expect(islandsOf(nodes, cuts([0, 1], [0, 2]))).toEqual([0, 0, 0, 0]);
  expect(islandsOf(nodes, [...cuts([0, 1], [0, 2]), [0, 3]])).toEqual([0, 0, 0, 0]);
  expect(islandsOf(nodes, cuts([0, 1], [0, 3], [2, 1], [2, 3]))).toEqual([0, 1, 0, 1]);
});

test('a line splits off its smaller side, if it has two', () => {
  const servers = [0, 10, 20].map((x) => ({ x, y: 0 }));
  const sideAt = (x: number) => sideOf(servers, { x, y: -5 }, { x, y: 5 });
  expect([sideAt(5), sideAt(15), sideAt(25)]).toEqual([[0], [2], []]);
});
