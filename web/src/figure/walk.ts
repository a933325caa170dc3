/**
 * What Next and Previous do. In a demo, they go from caption to caption. In any other figure, they go from event to
 * event, and then on to the neighbouring figure of the book.
 */
import { figureAddress, parseMode, turnTo } from '../state/address';
import { FIGURES } from '../state/course';
import type { Figure } from './state.svelte';

/** Goes one slide forward (1) or back (-1). */
export function walk(figure: Figure, direction: 1 | -1): void {
  if (figure.captions.length > 0) return direction > 0 ? nextCaption(figure) : previousCaption(figure);

  const { scene } = figure.run;
  if (scene === null) return;

  // A step without a button has no script to play, and just runs on. Previous could never get past its beginning. So
  // unless the reader has changed that run, go straight to the neighbouring figure.
  const isUnchangedBookFigure = figure.changes === 0 && !figure.isInPlayground && !figure.isRecorded;
  const isEndless = !scene.text.button && isUnchangedBookFigure;
  if (!isEndless) {
    const hasMoved = direction > 0 ? figure.playToNextMark() : figure.returnToPreviousMark();
    if (hasMoved) return;
  }

  const { step, steps } = scene.text;
  const neighbour = neighbourInBook(figure, step, direction);
  const nextStep = step + direction;
  if (neighbour) turnTo(figureAddress(neighbour.name, neighbour.step));
  else if (nextStep >= 0 && nextStep < steps) figure.startOver(nextStep);
  // Nothing follows, so play on until the next event. `marks` is the number of events so far.
  else if (direction > 0) figure.play(figure.run.scene?.marks);
}

/** The next or previous figure of the book. The playground and embedded figures never lead to another one. */
function neighbourInBook(figure: Figure, step: number, direction: 1 | -1) {
  const index = FIGURES.findIndex((listed) => listed.name === figure.entry?.name && listed.step === step);
  if (index < 0 || figure.isInPlayground || parseMode(location.search) === 'embed') return undefined;
  return FIGURES[index + direction];
}

/**
 * Plays on to the next caption, or to the end.
 *
 * If the reader has changed the run, only the captions before that change still describe it: the `validCaptions`. After
 * the last of them, this returns to the recorded run, at its next caption.
 */
function nextCaption(figure: Figure): void {
  const { captions, validCaptions } = figure;
  const { frame = 0, length = 0 } = figure.run.scene ?? {};
  const hasCaptionAhead = validCaptions.some((caption) => caption.frame > frame);

  if (!hasCaptionAhead && validCaptions.length < captions.length) figure.goToCaption(validCaptions.length);
  else if (frame < length) figure.play();
}

function previousCaption(figure: Figure): void {
  const frame = figure.run.scene?.frame ?? 0;
  const previous = figure.validCaptions.findLastIndex((caption) => caption.frame < frame);

  if (previous < 0) figure.startOver();
  else figure.goToCaption(previous);
}
