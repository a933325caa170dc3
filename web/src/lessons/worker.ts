/** The worker that plays lessons. It answers each call with its result or an error, in the order of the calls. */
import init, { draft_lesson, LessonTape } from 'kv-wasm';
import wasm from '../../../kv-wasm/pkg/kv_wasm_bg.wasm?url';
import type { Reason, Scene, Subject } from './scene';

/** A scene, and the last frame to which the reader can go. */
export interface View {
  scene: Scene;
  length: number;
}

export type Calls = typeof calls;
/** The `cause` of a mistake in a lesson is the number of its line. */
export type Answer = { value: unknown } | { error: string; cause?: unknown };

const loaded = init({ module_or_path: wasm });
let opened: { source: string; tape: LessonTape } | null = null;

const calls = {
  open(source: string, step: number): View {
    if (opened?.source !== source) {
      const tape = new LessonTape(source);
      opened?.tape.free();
      opened = { source, tape };
    }
    return after((tape) => tape.open(step));
  },
  go: () => after((tape) => tape.go()),
  act: (command: string) => after((tape) => tape.act(command)),
  play: (frames: number) => after((tape) => tape.play(frames)),
  seek: (frame: number) => after((tape) => tape.seek(frame)),
  why: (subject: Subject): Reason | undefined =>
    'mark' in subject ? current().why_mark(subject.mark) : current().why_client(subject.client),
  link: () => current().link(),
  draft: (run: string) => draft_lesson(run),
  /** Plays all steps of a lesson, and fails at its first mistake. */
  check(source: string): void {
    calls.open(source, calls.open(source, 0).scene.text.steps - 1);
    let view = calls.go();
    while (view.scene.text.phase !== 'done') view = calls.play(1_000);
  },
};

function current(): LessonTape {
  if (opened === null) throw new Error('no lesson is open');
  return opened.tape;
}

function after(change: (tape: LessonTape) => void): View {
  const tape = current();
  change(tape);
  return { scene: tape.scene(), length: tape.length() };
}

self.onmessage = async ({ data: [name, parameters] }: MessageEvent<[keyof Calls, unknown[]]>) => {
  try {
    await loaded;
    self.postMessage({ value: Reflect.apply(calls[name], null, parameters) } satisfies Answer);
  } catch (error) {
    const { message, cause } = error instanceof Error ? error : new Error(String(error));
    self.postMessage({ error: message, cause } satisfies Answer);
  }
};
