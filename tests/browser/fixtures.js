/** What the browser tests share. Every test fails if a page logs or throws an error. */
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { deflateSync } from 'node:zlib';
import { test as base, expect } from '@playwright/test';
import { servePage } from './browser.js';

export { expect };

/** Five nodes. n2, n3 and n4 have the cart; the phone talks to n2, and the laptop to n3. */
export const ONE_KEY = '#scene/5/5eed';
export const VIEWS = ['Time', 'Versions', 'Raft log', 'Storage', 'Ring', 'Merkle', 'Leases', 'Gossip'];

export const test = base.extend({
  server: [
    async ({}, use) => {
      const server = await servePage();
      await use(server);
      server.close();
    },
    { scope: 'worker' },
  ],
  /** Whether the test may open the site's console, which asks whether a node serves it. Chromium logs that 404. */
  visitsConsole: [false, { option: true }],
  context: async ({ context, visitsConsole }, use) => {
    const errors = [];
    context.on('console', (message) => {
      const { url } = message.location();
      const isConsoleProbe = visitsConsole && url.endsWith('/v1/cluster') && message.text().includes('404');
      if (message.type() === 'error' && !isConsoleProbe) errors.push(`${message.text()} at ${url}`);
    });
    context.on('weberror', (thrown) => errors.push(thrown.error().message));
    await use(context);
    expect(errors, 'errors in the console').toEqual([]);
  },
  /** Opens an address of the page, or any URL, and waits until the core plays it. */
  open: async ({ page, server }, use) => {
    await use(async (address = '', tab = page) => {
      // Otherwise, the page would show what it has shown so far until it has opened the new fragment.
      if (tab.url() !== 'about:blank') await tab.goto('about:blank');
      await tab.goto(new URL(address, server.url).href);
      await expect(live(tab).first()).toBeVisible();
      return tab;
    });
  },
});

export const button = (page, name) => page.getByRole('button', { name, exact: true });
/** The figure that is alive, and the same once it shows all that was done to it. */
export const run = (page) => page.locator('.run[data-live]:not(.still *)');
export const live = (page) => page.locator('.run[data-live=true]');
export const slider = (page, name) => run(page).locator(`input[name=${name}]`);
export const timeline = (page) => page.getByRole('slider', { name: 'Position in the run' });
export const sentence = (page) => run(page).locator('.sentence');
export const output = (page) => page.getByRole('log');
export const reaches = (page, phase) => expect(live(page)).toHaveAttribute('data-phase', phase);
export const pack = (text) => deflateSync(text).toString('base64url');

const stage = (page) => page.getByRole('group', { name: 'The cluster' });
/** A server on the stage. Its accessible name says all that it shows. */
export const figure = (page, name) => button(stage(page), new RegExp(`^${name}[,.]`));
export const shows = (page, name, text) => expect(figure(page, name)).toHaveAccessibleName(new RegExp(text));
export const client = (page, name) => stage(page).getByRole('group', { name });
export const save = (page) => button(client(page, 'phone'), /^Save/).click();
export const speed = (page, factor) => page.getByLabel('Speed', { exact: true }).selectOption(String(factor));

/** Opens the playground's long list, unless it is open. */
export async function showAll(page) {
  const toggle = run(page).locator('.controls > button[aria-expanded]');
  if ((await toggle.getAttribute('aria-expanded')) === 'false') await toggle.click();
}

export async function find(page, query) {
  await showAll(page);
  await page.getByLabel('Find a setting').fill(query);
}

/** Enters a command, and waits for its end. */
export async function enter(page, line) {
  await page.getByLabel('Command', { exact: true }).fill(line);
  await page.keyboard.press('Enter');
  await expect(output(page).locator('.command').last()).toHaveText(line);
  await expect(output(page)).not.toContainText('waiting…');
}

/** Uses a row of the playground's long list, on these servers or clients. */
export async function choose(page, label, ...on) {
  await find(page, label);
  const row = page.locator('.everything form', { has: button(page, label) });
  for (const [place, name] of on.entries()) await row.locator('select').nth(place).selectOption(name);
  await row.getByRole('button').click();
}

/** Hurries through the script of an enlarged figure, from event to event. */
export async function finish(page) {
  await reaches(page, 'asking');
  // Looking and pressing in one task keeps a press from reaching the next figure.
  await run(page).evaluate(async (element) => {
    while (element.dataset.phase !== 'done') {
      element.dispatchEvent(new KeyboardEvent('keydown', { key: 'PageDown', bubbles: true }));
      await new Promise(requestAnimationFrame);
    }
  });
  await reaches(page, 'done');
}

/** Pauses a figure, and returns the frame that it shows. */
export async function pause(page) {
  await button(page, 'Pause').click();
  return live(page).getAttribute('data-frame');
}

/** All that a reader sees of the cluster: the stage, its twin, the diagram, the sentence and the sliders. */
export async function screenOf(page) {
  const texts = await run(page).locator('.pane, .sentence, .sliders, .view').allTextContents();
  const places = await run(page)
    .locator('.at, .carrier, .message')
    .evaluateAll((all) => all.map((element) => `${element.ariaLabel} ${element.style.cssText}`));
  return { texts, places, frame: await run(page).getAttribute('data-frame') };
}

/** Presses Share, and returns what that has copied. */
export async function linkOf(page, press = (control) => control.click()) {
  await press(button(page, 'Share'));
  await expect(page.getByText('Link copied.')).toBeVisible();
  return page.evaluate(() => navigator.clipboard.readText());
}

/** Opens the panel with the other ways to share. */
export async function more(page) {
  await button(page, 'Share').click();
  await button(page, 'Edit a copy').waitFor();
}

/**
 * The variants of a test, such as sizes and themes. `cargo xtask soak` runs all, and `cargo xtask test` only the first
 * and then every `stride`th.
 */
export function variants(all, stride = Infinity) {
  return process.env.KV_SOAK ? all : all.filter((_, index) => index % stride === 0);
}

/** The serious and critical findings of axe for the current state of the page. */
export async function seriousFindings(page) {
  await page.evaluate(await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8'));
  return page.evaluate(async () => {
    const { violations } = await globalThis.axe.run();
    const serious = violations.filter(({ impact }) => impact === 'serious' || impact === 'critical');
    return serious.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html.slice(0, 160)).join(' | ')}`);
  });
}
