/** What the reader sees in one frame. `kv-core/sim/src/lesson/scene.rs` explains the fields. */

export const FRAMES_PER_SECOND = 60;

export interface Scene {
  text: Text;
  picture: Picture;
  sentence: string;
  marks: Mark[];
  frame: number;
  moving: boolean;
  pace: number;
}

export interface Text {
  title: string;
  step: number;
  steps: number;
  phase: 'asking' | 'playing' | 'done';
  introduction: string[];
  question: string;
  choices: string[];
  happened?: number;
  button: string;
  target?: number;
  explanation: string[];
  takeaway: string;
  changed: boolean;
}

export interface Picture {
  servers: Server[];
  clients: Device[];
  messages: Flight[];
  cuts: [number, number][];
  written: number[];
  read: number[];
  buckets: boolean[];
  sliders?: Sliders;
}

export interface Server {
  state: 'up' | 'down' | 'frozen';
  chips: Word[];
  note: string;
  leads: boolean;
  timer?: number;
}

export interface Device {
  name: string;
  node: number;
  told?: Word;
  note: string;
  message?: [Word, number];
  question?: string;
}

export interface Reason {
  sentence: string;
  nodes: number[];
  links: [number, number][];
  picture: Picture;
  time: string;
  mark?: number;
}

/** What "Why?" can be asked about: a mark or a client, by its index. */
export type Subject = { mark: number } | { client: number };

export interface Flight {
  number: number;
  from: number;
  to: number;
  word: Word;
  progress: number;
  lost: boolean;
}

export interface Sliders {
  replicas: number;
  read_quorum: number;
  write_quorum: number;
  latency_ms: number;
}

export interface Mark {
  frame: number;
  label: Word;
  sentence: string;
}

export interface Word {
  text: string;
  tone: 'plain' | 'new' | 'old' | 'failed';
}
