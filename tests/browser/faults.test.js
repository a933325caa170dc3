/**
 * Faults of messages, clocks, disks and the network. Each is logged, is part of the share link, and can be injected by
 * keyboard.
 */
import { expect, seriousFindings, set, test } from './playground.js';

const picker = (playground) => playground.page.getByRole('group', { name: 'Message in flight' });
const list = (playground) => picker(playground).getByRole('combobox', { name: 'Message' });

/** The text of the selected message. */
const selectedText = (playground) => list(playground).evaluate((select) => select.selectedOptions[0].textContent);

/** The time until the selected message arrives, in milliseconds. */
async function remainingMs(playground) {
  const [, number, unit] = /arrives in ([\d.]+) (µs|ms|s)$/.exec(await selectedText(playground));
  return Number(number) * { µs: 0.001, ms: 1, s: 1_000 }[unit];
}

/** A point on the screen that is on a message, or in the middle of a link and not on a message. */
function findPoint(playground, what) {
  return playground.page.locator('.stage').evaluate((stage, wanted) => {
    const isOnMessage = (x, y) => {
      const target = document.elementFromPoint(x, y);
      if (target === null || !stage.contains(target)) return null;
      target.dispatchEvent(new PointerEvent('pointermove', { clientX: x, clientY: y, bubbles: true }));
      return stage.classList.contains('on-message');
    };
    if (wanted === 'link') {
      for (const link of stage.querySelectorAll('.link')) {
        const { x, y, width, height } = link.querySelector('.hit').getBoundingClientRect();
        const middle = { x: x + width / 2, y: y + height / 2 };
        const isTop = document.elementFromPoint(middle.x, middle.y)?.closest('.link') === link;
        if (isTop && isOnMessage(middle.x, middle.y) === false) return { ...middle, link: link.dataset.link };
      }
      return null;
    }
    const box = stage.getBoundingClientRect();
    for (let y = box.top; y < box.bottom; y += 4) {
      for (let x = box.left; x < box.right; x += 4) if (isOnMessage(x, y)) return { x, y };
    }
    return null;
  }, what);
}

test('a message can be delayed and dropped by keyboard', async ({ playground, context, watch }) => {
  const { page } = playground;
  const log = playground.panel('Event log');
  await page.keyboard.press('m');
  await expect(list(playground)).toBeFocused();
  await expect(page.getByRole('button', { name: 'Play' })).toBeVisible();
  const first = await list(playground).inputValue();
  await page.keyboard.press('ArrowDown');
  await expect(list(playground)).not.toHaveValue(first);
  const number = await list(playground).inputValue();
  const before = await remainingMs(playground);
  await page.keyboard.press('Tab');
  await page.keyboard.press('Tab');
  await page.keyboard.press('Enter');
  await expect(log).toContainText(`delay ${number} by=500ms`);
  await expect.poll(async () => Math.abs((await remainingMs(playground)) - before - 500)).toBeLessThanOrEqual(60);
  await page.keyboard.press('Shift+Tab');
  await page.keyboard.press('Enter');
  await expect(log).toContainText(`lose ${number}`);
  expect(await selectedText(playground)).toMatch(/^n\d → n\d .*, lost$/);
  await expect(picker(playground).getByRole('button', { name: 'Drop it' })).toBeDisabled();

  const { url, hash } = await playground.share();
  const copy = await watch(await context.newPage()).open(url);
  await expect(copy.page.getByRole('status').filter({ hasText: 'Reproduced exactly' })).toContainText(hash);
  await expect(copy.panel('Event log')).toContainText(`lose ${number}`);
});

test('a click selects a message, or else cuts the link below', async ({ playground }) => {
  const { page } = playground;
  await playground.pause();
  // The stage may still move a little after the run has paused, so that a click misses the link.
  await expect(async () => {
    const empty = await findPoint(playground, 'link');
    await page.mouse.click(empty.x, empty.y);
    const link = page.locator(`[data-link="${empty.link}"]`);
    await expect(link).toHaveAttribute('data-cut', 'both', { timeout: 1_000 });
  }).toPass();
  await expect(picker(playground)).toBeHidden();

  const dot = await findPoint(playground, 'message');
  await page.mouse.move(dot.x, dot.y);
  await page.mouse.click(dot.x, dot.y);
  await expect(picker(playground)).toBeVisible();
  await picker(playground).getByRole('button', { name: 'Deselect the message' }).click();
  await expect(page.locator('.link.cut')).toHaveCount(1);
  await expect(picker(playground)).toBeHidden();
});

test('a message is deselected when it arrives', async ({ playground }) => {
  await playground.page.getByRole('button', { name: /in flight$/ }).click();
  await expect(picker(playground)).toBeVisible();
  await playground.page.getByRole('button', { name: 'Play' }).click();
  await expect(picker(playground)).toBeHidden();
});

test('clocks can drift and jump', async ({ playground, context, watch }) => {
  await playground.page.keyboard.press('3');
  const clock = playground.page.getByRole('group', { name: 'Clock of n3' });
  const log = playground.panel('Event log');
  const normal = clock.getByRole('button', { name: 'Normal' });
  await expect(normal).toHaveAttribute('aria-pressed', 'true');
  for (const [button, text] of [
    ['Fast', 'drift n3 fast=100000'],
    ['Slow', 'drift n3 slow=100000'],
  ]) {
    await clock.getByRole('button', { name: button }).focus();
    await playground.page.keyboard.press('Enter');
    await expect(log).toContainText(text);
    await expect(clock.getByRole('button', { name: button })).toHaveAttribute('aria-pressed', 'true');
    await expect(normal).toHaveAttribute('aria-pressed', 'false');
  }
  await clock.getByRole('button', { name: '+1 h' }).click();
  await expect(clock).toContainText('1 h ahead');
  for (let i = 0; i < 3; i += 1) await clock.getByRole('button', { name: '−1 h' }).click();
  await expect(clock).toContainText('2 h behind');
  await expect(log).toContainText('jump n3 back=');

  const { url, hash } = await playground.share();
  const copy = await watch(await context.newPage()).open(url);
  await expect(copy.page.getByRole('status').filter({ hasText: 'Reproduced exactly' })).toContainText(hash);
  await copy.page.keyboard.press('3');
  await expect(copy.page.getByRole('group', { name: 'Clock of n3' })).toContainText('2 h behind');
});

test('disks can be slow, full, and fail', async ({ playground }) => {
  await playground.page.keyboard.press('3');
  const disk = playground.page.getByRole('group', { name: 'Disk of n3' });
  const log = playground.panel('Event log');
  const press = (name) => disk.getByRole('button', { name, exact: true }).click();
  // A misread needs a table. At this speed, the first one is written soon.
  const speed = playground.page.locator('.speed output');
  while ((await speed.textContent()) !== '64×') await playground.page.keyboard.press('+');
  const levels = playground.page.getByRole('list', { name: 'Levels of the store' });
  await expect(levels.getByRole('button', { name: /^Table \d+:/ }).first()).toBeVisible({ timeout: 60_000 });
  while ((await speed.textContent()) !== '1×') await playground.page.keyboard.press('-');
  await press('Slow');
  await expect(log).toContainText('slow n3 250ms');
  await expect(disk.getByRole('button', { name: 'Slow' })).toHaveAttribute('aria-pressed', 'true');
  await press('Full');
  await expect(log).toContainText('fill n3 free=0');
  await expect(disk.getByRole('button', { name: 'Full' })).toHaveAttribute('aria-pressed', 'true');
  await press('Repair');
  await expect(log).toContainText('free n3');
  await expect(log).toContainText('slow n3 8ms');
  for (const name of ['Slow', 'Full'])
    await expect(disk.getByRole('button', { name })).toHaveAttribute('aria-pressed', 'false');
  await press('Misread');
  await expect(log).toContainText('misread n3');
  await press('Fail sync');
  await expect(log).toContainText('failsync n3');
  await expect(playground.node('n3')).toHaveAttribute('data-state', /halted|down/);
});

test('a bit of a file can be flipped, even while its node is down', async ({ playground, context, watch }) => {
  const { page } = playground;
  await page.keyboard.press('3');
  const files = page.getByRole('group', { name: 'Files of n3' });
  const flipBit = files.getByRole('button', { name: 'Flip a bit' });
  const pattern = /^flip n3 file=1 offset=\d+ bit=[0-7]$/;
  const flips = (page) => page.panel('Event log').getByText(pattern);
  const file = files.getByRole('combobox', { name: 'File of n3' });
  const segment = await file.getByRole('option', { name: /^log segment 1, [\d.]+ KiB$/ }).getAttribute('value');
  await file.selectOption(segment);
  await flipBit.focus();
  await page.keyboard.press('Enter');
  await expect(flips(playground)).toHaveCount(1);
  await playground.disc('n3').click();
  await expect(playground.node('n3')).toHaveAttribute('data-state', 'down');
  await flipBit.click();
  await expect(flips(playground)).toHaveCount(2);

  const { url, hash } = await playground.share();
  const copy = await watch(await context.newPage()).open(url);
  await expect(copy.page.getByRole('status').filter({ hasText: 'Reproduced exactly' })).toContainText(hash);
  await expect(flips(copy)).toHaveCount(2);

  // A wiped disk has no files.
  await page.getByRole('button', { name: 'Wipe n3' }).click();
  await page.getByRole('button', { name: 'Erase its disk' }).click();
  await expect(files).toBeHidden();
});

test('a node with a damaged log does not start until its disk is wiped', async ({ playground }) => {
  const { page } = playground;
  const inspector = playground.panel('Inspector');
  await page.keyboard.press('3');
  const files = page.getByRole('group', { name: 'Files of n3' });
  const file = files.getByRole('combobox', { name: 'File of n3' });
  await playground.disc('n3').click();
  await expect(playground.node('n3')).toHaveAttribute('data-state', 'down');
  await file.selectOption(await file.getByRole('option', { name: /^log segment 1, / }).getAttribute('value'));
  // A single flip may hit data that was never acknowledged, which the node drops like a torn write.
  for (let i = 1; i <= 12; i += 1) {
    await files.getByRole('button', { name: 'Flip a bit' }).click();
    await expect(playground.panel('Event log').getByText(/^flip n3/)).toHaveCount(i);
  }
  await inspector.getByRole('button', { name: 'Restart n3' }).click();
  await expect(playground.node('n3')).toContainText('damaged');
  await expect(playground.panel('Cluster')).toContainText('n3 cannot start because its disk is damaged');
  await expect(inspector).toContainText(/n3 cannot start from its disk: .*log/);
  await page.getByRole('button', { name: 'Wipe its disk and restart' }).click();
  await expect(playground.node('n3')).toHaveAttribute('data-state', /up|suspected/);
});

test('the network can duplicate and reorder messages', async ({ playground, context, watch }) => {
  const log = playground.panel('Event log');
  await playground.show('Settings');
  await playground.page.getByText('Duplicates, reordering, stragglers').click();
  const faults = [
    ['Duplication', 'twice=0.07'],
    ['Reordering', 'overtake=0.07'],
  ];
  for (const [label, text] of faults) {
    const box = await set(playground, label, 7);
    await expect(log).toContainText(text);
    await expect(box).toHaveValue('7');
  }
  const { url, hash } = await playground.share();
  const copy = await watch(await context.newPage()).open(url);
  await expect(copy.page.getByRole('status').filter({ hasText: 'Reproduced exactly' })).toContainText(hash);
  await expect(copy.page.getByLabel('Duplication, exact')).toHaveValue('7');
});

test.describe('on a phone', () => {
  test.use({ viewport: { width: 360, height: 760 }, hasTouch: true, isMobile: true });

  test('faults of messages and clocks can be injected by touch', async ({ playground }) => {
    const { page } = playground;
    await page.getByRole('button', { name: /in flight$/ }).tap();
    await picker(playground).getByRole('button', { name: 'Drop it' }).tap();
    await expect.poll(() => selectedText(playground)).toMatch(/, lost$/);
    expect(await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth)).toBe(
      0,
    );
    expect(await seriousFindings(page)).toEqual([]);
    await page.getByRole('group', { name: 'Panels' }).getByRole('button', { name: 'Inspector' }).tap();
    const fast = page.getByRole('group', { name: 'Clock of n1' }).getByRole('button', { name: 'Fast' });
    await fast.tap();
    await expect(fast).toHaveAttribute('aria-pressed', 'true');
    expect(await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth)).toBe(
      0,
    );
    expect(await seriousFindings(page)).toEqual([]);
  });
});
