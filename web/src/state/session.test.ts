/** Tests the playback of a run with a simulator whose results the test provides. */
import type { RunConfig } from 'kv-wasm';
import { readFileSync } from 'node:fs';
import { beforeEach, describe, expect, it } from 'vitest';
import { Crashed, Refused, type Simulator } from '../sim/client';
import type { StartedRun, Update } from '../sim/protocol';
import { Session } from './session';

const hex = readFileSync(new URL('../../../kv-wasm/tests/frame.hex', import.meta.url), 'utf8');
const bytes = Uint8Array.from(hex.replace(/\s/g, '').match(/../g) ?? [], (byte) => parseInt(byte, 16));
const update = (): Update => ({
  reached: true,
  words: [],
  frame: bytes.slice().buffer,
  kinds: ['store', 'heartbeats'],
  tracks: Float64Array.of(0, -1, 0, 9e6, 1),
});
const config = { seed: '1', nodes: 3 } as RunConfig;
const startedRun = (): StartedRun => ({ config, table: [], build: 'aa', update: update() });

interface PendingCall {
  name: string;
  parameters: unknown[];
  answer: (value: unknown) => void;
  fail: (error: Error) => void;
}

/** A simulator that waits until the test answers its calls. */
class ManualSimulator implements Simulator {
  calls: PendingCall[] = [];
  closed = false;

  call(name: string, ...parameters: unknown[]): Promise<never> {
    return new Promise((resolve, reject) => {
      this.calls.push({ name, parameters, answer: resolve as (value: unknown) => void, fail: reject });
    });
  }

  close() {
    this.closed = true;
  }
}

let simulators: ManualSimulator[];
let session: Session;
const latest = () => simulators.at(-1)!;
const latestCall = () => latest().calls.at(-1)!;
const settle = () => new Promise((resolve) => setImmediate(resolve));

beforeEach(async () => {
  simulators = [];
  session = new Session(() => {
    simulators.push(new ManualSimulator());
    return latest();
  });
  const started = session.begin(config);
  latest().calls[0]!.answer(startedRun());
  expect(await started).toBeNull();
});

describe('a session', () => {
  it('shows the first frame and is paused', () => {
    expect(session.frame?.hash).toBe('0123456789abcdef');
    expect(session.clock).toMatchObject({ playing: false, view: 1_234_567 });
  });

  it('says why a run that has become too long cannot be shared', async () => {
    const shared = session.share();
    latestCall().fail(new Refused('the run has become too long for a link'));
    expect(await shared).toBe('the run has become too long for a link');
    expect(session.halt).toBeNull();
  });

  it('advances with one call at a time', async () => {
    session.play(true);
    session.pump(0);
    session.pump(16);
    session.pump(32);
    const advances = () => latest().calls.filter(({ name }) => name === 'advance');
    expect(advances()).toHaveLength(1);
    expect(advances()[0]!.parameters[0]).toBe(1_234_567 + 16_000);
    advances()[0]!.answer(update());
    await settle();
    session.pump(48);
    expect(advances()).toHaveLength(2);
  });

  it('is paused only after the last advance has ended', async () => {
    session.play(true);
    session.pump(0);
    session.pump(16);
    let paused = false;
    void session.pause().then(() => (paused = true));
    expect(session.clock.playing).toBe(false);
    await settle();
    expect(paused).toBe(false);
    latestCall().answer(update());
    await settle();
    expect(paused).toBe(true);
    expect(session.clock.view).toBe(session.frame!.now);
  });

  it('returns the error message of a refused action and continues', async () => {
    const acted = session.act('crash n10');
    latestCall().fail(new Refused('there is no node n10'));
    expect(await acted).toBe('there is no node n10');
    expect(session.halt).toBeNull();
  });

  it('halts after a crash with its link, and starts a new run in a new worker', async () => {
    session.play(true);
    session.pump(0);
    session.pump(16);
    latestCall().fail(new Crashed('assertion failed', 'LINK'));
    await settle();
    expect(session.halt).toEqual({ message: 'assertion failed', link: 'LINK' });
    expect(session.clock.playing).toBe(false);
    const started = session.begin(config);
    expect(simulators[0]!.closed).toBe(true);
    latest().calls[0]!.answer(startedRun());
    await started;
    expect(session.halt).toBeNull();
  });

  it('says whether the run of a link was reproduced', async () => {
    const opened = session.open('TEXT');
    const link = {
      build: 'aa',
      same_build: true,
      seed: '1',
      nodes: 3,
      actions: 2,
      until_us: 5,
      hash: '0123456789abcdef',
    };
    latest().calls[0]!.answer({ link, build: 'aa' });
    await settle();
    latest().calls[1]!.answer(startedRun());
    expect((await opened)?.kind).toBe('same');
  });

  it('says why a link cannot be opened', async () => {
    const opened = session.open('TEXT');
    latest().calls[0]!.fail(new Refused('the text ends too early'));
    const text = 'This link cannot be opened: the text ends too early. A new run was started instead.';
    expect(await opened).toEqual({ kind: 'broken', text });
  });

  it('names the build that made a link whose run cannot be replayed', async () => {
    const opened = session.open('TEXT');
    const link = {
      build: 'aa',
      same_build: false,
      seed: '1',
      nodes: 3,
      actions: 2,
      until_us: 5,
      hash: '0123456789abcdef',
    };
    latest().calls[0]!.answer({ link, build: 'bb' });
    await settle();
    latest().calls[1]!.fail(new Refused('n1 is already down'));
    const status = await opened;
    expect(status?.kind).toBe('broken');
    expect(status?.text).toContain('n1 is already down. Core build aa made the link, and this is build bb');
  });
});
