/**
 * Uses a page at random, as an impatient visitor might, and checks after each step that no harm was done: the page has
 * thrown nothing, has lost no work, shows its focus, and has no two targets on one point.
 *
 * A step names its control by a number, which counts through the controls that can be clicked at that moment.
 */
import { expect } from '@playwright/test';
import fc from 'fast-check';
import { storedEntries } from './storage.js';

const CONTROLS = 'button, a[href], input, select, textarea, summary, [role=button], [role=slider]';
/** What lies on top of other controls on purpose, and what moves across them. */
const OVERLAYS = '.panel, .modal, .results, [popover], [role=alert], [aria-label="Command line"], .banner, .message';
const KEYS = 'Escape Escape Tab Shift+Tab Enter Space ArrowLeft ArrowRight PageDown PageUp Home End b . / k'.split(' ');

const control = fc.nat(9_999);
const STEP = fc.oneof(
  { weight: 8, arbitrary: fc.record({ click: control, count: fc.constantFrom(1, 1, 2) }) },
  { weight: 4, arbitrary: fc.record({ press: fc.constantFrom(...KEYS) }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constantFrom('kv put banana 1\n', 'Ann\n', '# a line') }) },
  { weight: 1, arbitrary: fc.constantFrom({ travel: 'reload' }, { travel: 'back' }) },
);

/** Sequences of steps. They are drawn without bias, because a small number is no simpler a control than a large one. */
export function sequences(length) {
  return fc.noBias(fc.array(STEP, { minLength: length, maxLength: length }));
}

/** Takes the steps on a page that is open. `errors` collects what the page throws or logs. */
export async function useAtRandom(page, steps, errors) {
  const done = [];
  let savedBefore = [];
  await settle(page);

  for (const step of steps) {
    const label = await take(page, step);
    done.push(label);
    await settle(page);

    const after = `after: ${done.join(', ')}`;
    expect(errors, `errors ${after}`).toEqual([]);
    await expect
      .poll(() => acrossLoads(page, () => page.evaluate(focusProblem)), {
        message: `the focus ${after}`,
        timeout: 5_000,
      })
      .toBe('');
    // Parts of the stage glide to their places, and may cross on the way.
    await expect.poll(() => coveredControls(page), { message: `targets ${after}`, timeout: 5_000 }).toEqual([]);

    const saved = await acrossLoads(page, () => storedEntries(page));
    const isKept = (old) => saved.some(({ id, kind }) => id === old.id && kind !== 'damaged');
    if (!/^click.* Remove$|^press (Enter|Space)|^type/.test(label)) {
      expect(
        savedBefore.filter((old) => !old.isBlank && !isKept(old)),
        `lost work ${after}`,
      ).toEqual([]);
    }
    savedBefore = saved;
  }

  // Whatever the steps have made must be there after a reload.
  await travel(page, 'reload', `after: ${done.join(', ')}`);
  expect(errors, `errors after a reload, and: ${done.join(', ')}`).toEqual([]);
}

/** Returns a description of the step. */
async function take(page, step) {
  if (step.press) await page.keyboard.press(step.press);
  else if (step.type) await page.keyboard.type(step.type);
  else if (step.travel) await travel(page, step.travel, '');
  else return click(page, step);
  return Object.entries(step)[0].join(' ').trim();
}

async function click(page, { click: number, count }) {
  const targets = (await acrossLoads(page, () => page.evaluate(findControls, [CONTROLS, OVERLAYS]))).filter(
    ({ isSafe, cover }) => isSafe && !cover,
  );
  const target = targets[number % targets.length];
  if (target === undefined) return 'click on nothing';

  if (target.options) {
    // The list of a `select` is no part of the page.
    const option = target.options[number % target.options.length];
    await page.evaluate(choose, { ...target, option });
  } else {
    await page.mouse.click(target.x, target.y, { clickCount: count });
  }
  return `click${count > 1 ? ' twice' : ''} ${target.name}`;
}

/** Reloads the page, or goes Back and Forward again. The visitor's work must then be on the screen as before. */
async function travel(page, way, after) {
  const before = await acrossLoads(page, () => page.evaluate(workOnScreen));
  if (way === 'reload') {
    await page.reload();
  } else {
    await page.goBack();
    await settle(page);
    await page.goForward();
  }
  await settle(page);

  const { frame = 0, ...work } = before;
  await expect
    .poll(() => acrossLoads(page, () => page.evaluate(workOnScreen)), { message: `${way} ${after}`, timeout: 20_000 })
    .toMatchObject(work);
  expect(
    (await acrossLoads(page, () => page.evaluate(workOnScreen))).frame ?? 0,
    `the frame at ${way} ${after}`,
  ).toBeGreaterThanOrEqual(frame);
}

/** Waits until the page shows the result of the last step. A step may have led to another document. */
async function settle(page) {
  const isSettled = async () => {
    for (let frames = 0; frames < 2; frames += 1) await new Promise(requestAnimationFrame);
    const busy =
      '.run[data-live=false]:not(.still *, :has(.notice)), [aria-busy=true], .desk:not(:has(*)), .console .waiting';
    const isSearching = document.querySelector('.results:not([hidden])')?.textContent.includes('Searching');
    return !isSearching && document.readyState === 'complete' && !document.querySelector(busy);
  };
  await expect.poll(() => page.evaluate(isSettled).catch(() => false), { intervals: [20, 50, 100] }).toBe(true);
}

/** Repeats a look at the page if another document has replaced it meanwhile, as a search result does a little later. */
async function acrossLoads(page, look) {
  try {
    return await look();
  } catch (error) {
    if (!error.message.includes('context was destroyed')) throw error;
    await settle(page);
    return look();
  }
}

async function coveredControls(page) {
  const controls = await acrossLoads(page, () => page.evaluate(findControls, [CONTROLS, OVERLAYS]));
  return controls
    .filter(({ cover }) => cover && cover !== 'an overlay')
    .map(({ name, cover }) => `${cover} on ${name}`);
}

// The functions below run in the page.

/** The enabled controls whose centres are in view, each with what covers that point. */
function findControls([controls, overlays]) {
  const nameOf = (element) => (element.ariaLabel || element.name || element.textContent).trim().slice(0, 40);

  return [...document.querySelectorAll(controls)].flatMap((element) => {
    const [box] = element.getClientRects();
    if (!box?.width || element.disabled || element.closest('.message')) return [];

    const x = box.left + box.width / 2;
    const y = box.top + box.height / 2;
    const stack = document.elementsFromPoint(x, y);
    if (!stack.some((hit) => element.contains(hit))) return [];

    const top = stack[0].closest(controls);
    let cover = '';
    if (stack[0].closest(overlays) !== element.closest(overlays)) cover = 'an overlay';
    else if (top !== null && top !== element) cover = nameOf(top);

    // These would only take long, or lead away from the page under test.
    const leavesPage = element.matches('a') && (element.target || element.origin !== location.origin);
    const isSafe = !leavesPage && !/^Download/.test(nameOf(element));
    const options = element.options && [...element.options].filter(({ text }) => !/with (30|100)|^64×/.test(text));
    return [{ name: nameOf(element), x, y, cover, isSafe, options: options?.map(({ index }) => index) }];
  });
}

function choose({ x, y, option }) {
  const select = document.elementFromPoint(x, y).closest('select');
  if (select === null) return;

  select.focus();
  select.selectedIndex = option;
  for (const type of ['input', 'change']) select.dispatchEvent(new Event(type, { bubbles: true }));
}

/** Empty if the focus is on something visible. On an ordinary page, it may be nowhere. */
function focusProblem() {
  const focused = document.activeElement;
  if (focused === document.body) return document.hasFocus() && document.querySelector('dialog[open]') ? 'is lost' : '';
  return focused.getClientRects().length > 0 && !focused.disabled ? '' : `is on ${focused.outerHTML.slice(0, 80)}`;
}

/** What the visitor has made of the screen, as far as the passing of time does not change it. */
function workOnScreen() {
  const texts = (selector) => [...document.querySelectorAll(selector)].map((part) => part.value ?? part.textContent);
  const work = { drafts: texts('.desk textarea'), moves: texts('.goal small') };

  const run = document.querySelector('.run.full');
  if (run === null || work.moves.length > 0) return work;

  // The first commands may scroll out of a long output, and a script may type its own.
  const isOwn = Boolean(history.state?.work) || texts('.run .command').includes('kv put banana 1');
  if (!isOwn) return work;

  const isStill = run.dataset.running === 'false';
  const picture = isStill ? { shown: run.dataset.frame, sliders: texts('.run.full .sliders input') } : {};
  const hasTyped = texts('.run .command').includes('kv put banana 1') || undefined;
  return { ...work, ...picture, ...(hasTyped && { hasTyped }), frame: Number(run.dataset.frame) };
}
