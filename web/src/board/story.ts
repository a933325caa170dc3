/**
 * Chooses the story of the moment shown, most important first: a broken guarantee, a client in trouble, an election,
 * and then the state of nodes and links. It depends only on the run, so a share link tells the same story.
 */
import type { WhyObject } from 'kv-wasm';
import type { Frame } from '../sim/frame';
import { failoverStory, killedLeader } from '../state/failover';
import { violationTitle } from '../state/properties';
import { story, type Story } from '../state/story';
import type { Board } from './board';

/** For how long a wrong answer is news, in simulated microseconds. The next fault or repair also ends that. */
const NEWS_US = 15_000_000;

export function currentStory(board: Board, frame: Frame): Story & { why?: WhyObject | undefined } {
  const { monitor, playback, settings, verdicts } = board;
  const [marks, leaders] = [monitor.marksShown(), monitor.leaders()];
  const electedAt = leaders.findLast(({ from }) => from <= frame.now)?.from ?? null;
  const state =
    failoverStory(frame, killedLeader(marks, leaders, frame.now), playback.clock.playing, electedAt)
    ?? story(frame, monitor.past, settings.quorums());

  const faultAt = marks.findLast(({ kind, at_us }) => kind === 'fault' && at_us <= frame.now)?.at_us ?? 0;
  const isNews = (at: number) => at <= frame.now && at >= Math.max(faultAt, frame.now - NEWS_US);
  const broken = verdicts.result?.verdicts.find(({ result, at_us }) => result === 'wrong' && isNews(at_us));
  if (broken)
    return { ...state, text: broken.why?.sentence ?? `${violationTitle(broken.guarantee)}.`, why: broken.why };
  const trouble = monitor.details?.trouble;
  return trouble && isNews(trouble.at_us) ? { ...state, text: trouble.sentence, why: trouble } : state;
}
