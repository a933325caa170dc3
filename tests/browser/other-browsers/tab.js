/** The tab in which a test uses the page. Every test fails if the page logs or throws an error. */
import { rmSync } from 'node:fs';
import { test as base, expect } from '@playwright/test';
import { By } from 'selenium-webdriver';
import { servePage } from '../browser.js';
import { Machine } from '../nodes.js';
import { launch } from './engines.js';
import { copyPageWithRecorder, takeErrors } from './errors.js';

const LAPTOP = { width: 1280, height: 720 };

/** The figure that shows all that was done to it. */
export const LIVE = '.run[data-live=true]';

export const test = base.extend({
  engine: ['firefox', { option: true, scope: 'worker' }],
  session: [
    async ({ engine }, use) => {
      const { driver, close } = await launch(engine);
      await resize(driver, LAPTOP);
      const folder = copyPageWithRecorder();

      await use({ driver, folder });
      rmSync(folder, { recursive: true });
      await close();
    },
    { scope: 'worker' },
  ],
  tab: async ({ session: { driver, folder } }, use) => {
    // A new port is a new origin, which has nothing stored.
    const server = await servePage(folder);
    await use(new Tab(driver, server.url));

    const errors = await takeErrors(driver);
    await driver.get('about:blank');
    server.close();
    expect(errors, 'errors of scripts').toEqual([]);
  },
  node: async ({ session: { folder } }, use) => {
    const machine = new Machine();
    const [node] = await machine.cluster(1, undefined, { KV_PAGE: folder });
    await use(node);
    await machine.clear();
  },
});

/** Gives the page this size, whatever the toolbars of the browser take. */
async function resize(driver, { width, height }) {
  const frame = await driver.executeScript(() => [outerWidth - innerWidth, outerHeight - innerHeight]);
  const window = driver.manage().window();
  await window.setRect({ width: width + frame[0], height: height + frame[1] });
}

/** Finds elements by a CSS selector or an XPath, and waits for them as Playwright would. */
class Tab {
  constructor(driver, root) {
    this.driver = driver;
    this.root = root;
  }

  /** Opens an address of the page, or any URL, and waits until the core plays it. */
  async open(address) {
    // Otherwise, the page would show what it has shown so far until it has opened the new fragment.
    await this.driver.get('about:blank');
    await this.driver.get(new URL(address, this.root).href);
    await this.find(LIVE);
  }

  reload() {
    return this.driver.navigate().refresh();
  }

  back() {
    return this.driver.navigate().back();
  }

  all(selector) {
    const locator = selector.startsWith('//') ? By.xpath(selector) : By.css(selector);
    return this.driver.findElements(locator);
  }

  /** Passes the first match to `use`, until that succeeds. The page may replace an element at any time. */
  async with(selector, use) {
    // The errors of WebKit's driver have only a name.
    const nameSelector = (cause) => Promise.reject(new Error(`${selector}: ${cause}`, { cause }));

    let result;
    const attempt = async () => {
      const [element] = await this.all(selector);
      expect(element, selector).toBeDefined();
      result = await use(element).catch(nameSelector);
    };
    await expect(attempt).toPass();
    return result;
  }

  find(selector) {
    return this.with(selector, async (element) => element);
  }

  click(selector) {
    return this.with(selector, async (element) => {
      // WebKit's driver does not scroll to an element that a panel has cut off.
      await this.driver.executeScript((target) => target.scrollIntoView({ block: 'nearest' }), element);
      await element.click();
    });
  }

  /** Types wherever the focus is. */
  type(...keys) {
    return this.driver
      .actions()
      .sendKeys(...keys)
      .perform();
  }

  /** A property of an element, such as `value` or `textContent`. */
  read(selector, property) {
    return this.with(selector, (element) => element.getProperty(property));
  }

  /** Waits until a property of an element contains a text. */
  has(selector, text, property = 'textContent') {
    return this.with(selector, async (element) => expect(await element.getProperty(property)).toContain(text));
  }

  lacks(selector) {
    return expect.poll(() => this.all(selector), selector).toHaveLength(0);
  }
}
