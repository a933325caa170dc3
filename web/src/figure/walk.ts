/** The slides: the events of a figure, and then the figures of the book, in its order. */
import { figureAddress, parseMode, turnTo } from '../state/address';
import { FIGURES } from '../state/course';
import type { Figure } from './state.svelte';

export function walk(figure: Figure, direction: 1 | -1): void {
  const { scene } = figure.run;
  // A run without a script never stays at its beginning.
  const isEndless = !scene?.text.button && figure.changes === 0 && !figure.isInPlayground;
  if (scene === null || (!isEndless && (direction > 0 ? figure.forward() : figure.back()))) return;
  const { step, steps } = scene.text;
  const here = FIGURES.findIndex((it) => it.name === figure.entry?.name && it.step === step);
  const next =
    here < 0 || figure.isInPlayground || parseMode(location.search) === 'embed' ? undefined : FIGURES[here + direction];
  if (next) turnTo(figureAddress(next.name, next.step));
  else if (step + direction >= 0 && step + direction < steps) figure.startOver(step + direction);
  else if (direction > 0) figure.play(figure.run.scene?.marks);
}
