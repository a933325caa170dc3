/**
 * The messages between the page and the worker that runs the simulator.
 *
 * The types of the simulated objects come from the core (`kv-wasm`). This file defines only the calls and how
 * their results travel.
 */
import type {
  ActionLine,
  Attack,
  Attempt,
  Clients,
  Device,
  Key,
  KeyObject,
  LinkObject,
  LinkSettings,
  MachineObject,
  Mark,
  Network,
  NodeObject,
  OperationLine,
  RunConfig,
  SettingRow,
  SettingState,
  SettingValue,
  Trace,
  TwinObject,
  VerdictObject,
  WhyObject,
} from 'kv-wasm';

/** Every call with its parameters and its result. Times are in simulated microseconds. */
export interface Calls {
  /** Starts a new run. */
  start: (config: RunConfig) => StartedRun;
  /** Reads a share link without replaying it, and returns the build of the core that would replay it. */
  read: (text: string) => { link: LinkObject; build: string };
  /** Replays the run of a share link to its end. */
  open: (text: string) => StartedRun;
  /** Plays on until a simulated time, for at most `budgetMs` of real time. */
  advance: (untilUs: number, budgetMs: number) => Update;
  /** Plays only the next event. */
  step: () => Update;
  /** Goes back to the moment before the latest event. If the budget runs out, `continueSeek` continues. */
  stepBack: (budgetMs: number) => Update;
  /** Goes to a moment of a branch. If the budget runs out, `continueSeek` continues. */
  seek: (branch: number, atUs: number, budgetMs: number) => Update;
  continueSeek: (budgetMs: number) => Update;
  /** The actions on a branch since it left its parent. */
  marks: (branch: number) => Mark[];
  /** Checks the guarantees on this branch up to the current moment, and compares the copies of all keys. */
  check: () => CheckResult;
  /** Carries out a command at the current moment, such as `crash n1`. */
  act: (command: string) => Update;
  /** Reads the data that the panels show. */
  details: (request: DetailsRequest) => Details;
  /** Why a node would refuse these changes to settings, or null if it would accept them. */
  checkSettings: (node: number, changes: SettingValue[]) => string | null;
  /** The run up to the current moment as text for a share link. */
  share: () => { text: string; hash: string };
  /** Attacks the cluster of a seed. If the run breaks a guarantee, `shrink` makes it smaller step by step. */
  attack: (attack: Attack, seed: number) => Attempt;
  shrink: () => Attempt;
  /** The smallest failing run so far as a script of the core's test suite; null if it cannot be written as one. */
  script: () => string | null;
  /** Answers "Why?" from the run up to the current moment; null if that is too long after the subject. */
  why: (subject: Subject) => WhyObject | null;
  /** Starts a twin of the run with one setting changed. Null ends it. */
  twin: (change: SettingValue | null) => Update;
}

/** What "Why?" is asked about: an operation, an action, or the latest election, given the leader before it. */
export type Subject = { operation: number } | { action: number } | { previousLeader: number | undefined };

export interface CheckResult {
  verdicts: VerdictObject[];
  /** The keys whose owners store different values. */
  differentKeys: string[];
  /** The share of the copies on running nodes that are current, from 0 to 1. */
  convergence: number;
  /** The simulated time up to which operations were checked. */
  atUs: number;
  /** How long the check took in the worker, in real time. */
  tookMs: number;
}

export interface StartedRun {
  config: RunConfig;
  /** The settings table, from which the page builds its controls. */
  table: SettingRow[];
  build: string;
  update: Update;
}

/** The state of the run after a call that changed it. */
export interface Update {
  /** Whether the requested moment was reached within the budget. */
  reached: boolean;
  frame: ArrayBuffer;
  /** The frame of the twin at the same moment, if there is one. */
  twinFrame?: ArrayBuffer | undefined;
  /** The messages about the key of the latest details, each as its number and a word. */
  words: [number, string][];
  /** The names of the message kinds, indexed by their numbers in the frame. */
  kinds: string[];
  /** The branches, in the format of `Sim.tracks`. */
  tracks: Float64Array;
}

/** The two nodes of a link. */
export interface Ends {
  readonly from: number;
  readonly to: number;
}

/** The settings that the directions of a link have of their own; null where the settings of the network apply. */
export interface OwnSettings extends Ends {
  readonly forward: LinkSettings | null;
  readonly backward: LinkSettings | null;
}

/** What the user has selected, and which part of the event log the page has already. */
export interface DetailsRequest {
  node: number | null;
  key: Key | null;
  link: Ends | null;
  /** The first trace entry and the first action that the page does not have yet. */
  trace: number;
  actions: number;
}

/** The data that the panels show. The stage is drawn from the frame instead. */
export interface Details {
  /** The selected node; null while it is down. */
  node: NodeObject | null;
  /** The machine of the selected node, which exists even while the node is down. */
  machine: MachineObject | null;
  key: KeyObject | null;
  trace: Trace;
  actions: ActionLine[];
  operations: OperationLine[];
  /** The elections of the metadata group on this branch, in the format of `Sim.elections`. */
  elections: Float64Array;
  settings: SettingState[];
  network: Network;
  link: OwnSettings | null;
  clients: Clients;
  devices: Device[];
  /** The explanation of the latest answer to a device, if something is wrong with it. */
  trouble: WhyObject | null;
  twin: TwinObject | null;
}

export type CallName = keyof Calls;

export type ToWorker = {
  [Name in CallName]: { id: number; name: Name; arguments: Parameters<Calls[Name]> };
}[CallName];

export type FromWorker =
  | { id: number; type: 'answer'; value: unknown }
  /** The core refused the call; nothing changed. */
  | { id: number; type: 'refused'; message: string }
  /** The simulator crashed because of a bug. The share link leads to the same moment. */
  | { id: number; type: 'crashed'; message: string; link: string | null };
