/**
 * The fixtures of the browser tests: the playground, with methods for its nodes, links and panels.
 *
 * Every test fails if the page logs or throws an error.
 */
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { test as base, expect } from '@playwright/test';
import { servePage } from './browser.js';

const axe = await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/**
 * The variants of a test, such as sizes and themes. `cargo xtask soak` runs all, and `cargo xtask test` only the first
 * and then every `stride`th.
 */
export function variants(all, stride = Infinity) {
  return process.env.KV_SOAK ? all : all.filter((_, index) => index % stride === 0);
}

/** The serious and critical findings of axe for the current state of the page. */
export async function seriousFindings(page) {
  await page.evaluate(axe);
  return page.evaluate(async () => {
    const { violations } = await globalThis.axe.run();
    const serious = violations.filter(({ impact }) => impact === 'serious' || impact === 'critical');
    return serious.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html.slice(0, 160)).join(' | ')}`);
  });
}

/** Sets the exact value of a slider. Returns its input field. */
export async function set(playground, label, value) {
  const box = playground.page.getByLabel(`${label}, exact`);
  const panel = await box.evaluate((input) => input.closest('section[hidden]')?.ariaLabel);
  if (panel) await playground.show(panel);
  await box.fill(String(value));
  await box.press('Enter');
  return box;
}

/** Starts a run with three nodes, which all store every key, and without generated clients. */
export async function startSmallRun(playground) {
  const { page } = playground;
  await page.getByText('New run').click();
  await page.getByRole('spinbutton', { name: 'Nodes' }).fill('3');
  await page.getByLabel('Seed').fill('5eed');
  await page.getByRole('button', { name: 'Start', exact: true }).click();
  await expect(playground.node('n4')).toHaveCount(0);
  await set(playground, 'Generated clients', 0);
  await expect(playground.panel('Event log')).toContainText('per_second=0');
}

/** Sets both quorums to 1, and waits until all nodes know it. */
export async function weakenQuorums(playground) {
  await set(playground, 'Read quorum', 1);
  await set(playground, 'Write quorum', 1);
  await expect(playground.panel('Event log')).toContainText('set n1 write_quorum=1');
  await expect(playground.panel('Settings').getByText(/^spreading/)).toHaveCount(0);
}

/** A page with the playground. */
export class Playground {
  constructor(page) {
    this.page = page;
    this.errors = [];
    page.on('console', (message) => message.type() === 'error' && this.errors.push(message.text()));
    page.on('pageerror', (error) => this.errors.push(error.message));
  }

  /** Opens a URL and waits for the first frame. */
  async open(url) {
    await this.page.goto(url);
    await expect(this.node('n1')).toHaveAttribute('data-state', /up|down|suspected/);
    return this;
  }

  /** The SVG group of a node on the stage. */
  node(name) {
    return this.page.locator(`.node[data-node="${Number(name.slice(1)) - 1}"]`);
  }

  /** The disc of a node, which crashes or restarts it and shows it in the inspector. */
  disc(name) {
    return this.node(name).locator('.body');
  }

  /** The SVG group of a link on the stage. */
  link(a, b) {
    return this.page.locator(`[data-link="${Number(a.slice(1)) - 1}-${Number(b.slice(1)) - 1}"]`);
  }

  /** Clicks in the middle of a link. Playwright cannot click a horizontal one, because it has no height. */
  async clickLink(a, b) {
    const { x, y, width, height } = await this.link(a, b).locator('.hit').boundingBox();
    await this.page.mouse.click(x + width / 2, y + height / 2);
  }

  /** A part of the page, even if the drawer hides it. */
  panel(name) {
    return this.page.locator(`section[aria-label="${name}"]`);
  }

  /** Shows a panel in the drawer, and returns it. */
  async show(name) {
    const tabs = this.page.getByRole('group', { name: 'Panels' });
    if (await this.panel(name).isHidden()) await tabs.getByText(name === 'Event log' ? 'Log' : name).click();
    return this.panel(name);
  }

  /** Shows a node in the inspector. */
  async inspect(name) {
    await this.node(name).locator('.info').click();
  }

  /** The latest request of the user in the client panel. */
  latest() {
    return this.page.getByLabel('Your requests').locator('li').first();
  }

  /** The sentence above the stage. */
  story() {
    return this.page.locator('.story p');
  }

  /** Sends a request to a node and waits for the outcome. */
  async ask(node, button, key, value) {
    const clients = await this.show('Clients');
    const before = await this.latest().getAttribute('data-number');
    await clients.getByRole('combobox', { name: 'Node' }).selectOption({ index: Number(node.slice(1)) - 1 });
    await clients.getByRole('textbox', { name: 'Key' }).fill(key);
    if (value !== undefined) await clients.getByRole('textbox', { name: 'Value' }).fill(value);
    await clients.getByRole('button', { name: button, exact: true }).click();
    await expect(this.latest()).not.toHaveAttribute('data-number', before);
    await expect(this.latest()).toContainText(new RegExp(`${node} (\\w+_)?${button.toLowerCase()} ${key}`));
    await expect(this.latest()).not.toHaveAttribute('data-outcome', 'open');
    return this.latest();
  }

  /** The timeline of the run. */
  timeline() {
    return this.page.getByRole('slider', { name: 'Position in the run' });
  }

  /** The moment of the timeline, in simulated microseconds. */
  async moment() {
    return Number(await this.timeline().inputValue());
  }

  /** The element with the hash of the current frame. */
  hash() {
    return this.page.locator('.hash');
  }

  /** Pauses the run. Returns the moment and its hash once both stay the same. */
  async pause() {
    // A link is created only after all earlier calls of the simulator, and the toast shows its hash.
    await this.share();
    return { at: await this.moment(), hash: await this.hash().textContent() };
  }

  /** Goes to a moment. */
  async seek(us) {
    await this.timeline().fill(String(Math.round(us)));
  }

  /** Pauses and shares the run. Returns the URL, and the hash with which the run must end. */
  async share() {
    const pause = this.page.getByRole('button', { name: 'Pause', exact: true });
    if (await pause.isVisible()) await pause.click();
    await this.page.getByRole('button', { name: 'Share' }).click();
    const toast = this.page.locator('.toast');
    const sharedHash = async () => /must end with hash ([0-9a-f]{16})/.exec(await toast.textContent())?.[1] ?? '';
    // The toast may still show the hash of an earlier link.
    const isCurrent = async () => `hash ${(await sharedHash()).slice(0, 8)}` === (await this.hash().textContent());
    await expect.poll(isCurrent).toBe(true);
    const hash = await sharedHash();
    return { url: await this.page.evaluate(() => navigator.clipboard.readText()), hash };
  }
}

export const test = base.extend({
  server: [
    async ({}, use) => {
      const server = await servePage();
      await use(server);
      server.close();
    },
    { scope: 'worker' },
  ],
  /** Wraps a page, and checks it for errors at the end of the test. */
  watch: async ({}, use) => {
    const watched = [];
    await use((page) => {
      const playground = new Playground(page);
      watched.push(playground);
      return playground;
    });
    for (const { errors } of watched) expect(errors, 'errors in the console').toEqual([]);
  },
  playground: async ({ page, server, watch }, use) => {
    await use(await watch(page).open(`${server.url}#lab`));
  },
});

export { expect };
