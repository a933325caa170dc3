/**
 * Starts an installed Firefox or WebKitGTK through WebDriver, because Playwright controls only its own builds of them.
 *
 * `KV_FIREFOX`, `KV_GECKODRIVER` and `KV_WEBKITDRIVER` are the paths of the programs. Both browsers need a display.
 */
import { Builder } from 'selenium-webdriver';
import { findFreePort } from 'selenium-webdriver/net/portprober.js';
import { DriverService } from 'selenium-webdriver/remote/index.js';

const HOST = '127.0.0.1';

const FIREFOX_PREFERENCES = {
  // The tests use only numeric addresses, so this stops nothing but the browser's own requests.
  'network.dns.disabled': true,
  'app.update.disabledForTesting': true,
  'datareporting.policy.dataSubmissionEnabled': false,
  'toolkit.telemetry.enabled': false,
};

const ENGINES = {
  firefox: {
    driver: process.env.KV_GECKODRIVER ?? 'geckodriver',
    capabilities: {
      browserName: 'firefox',
      'moz:firefoxOptions': { binary: process.env.KV_FIREFOX, prefs: FIREFOX_PREFERENCES },
    },
  },
  webkit: {
    driver: process.env.KV_WEBKITDRIVER ?? 'WebKitWebDriver',
    capabilities: { browserName: 'MiniBrowser' },
  },
};

/** Starts a browser. Returns its driver, and a function that ends both. */
export async function launch(name) {
  const engine = ENGINES[name];
  const port = await findFreePort(HOST);
  const args = [`--host=${HOST}`, `--port=${port}`];
  // Without a graphics card, WebKit would spend most of its time on imitating one.
  const env = { ...process.env, WEBKIT_DISABLE_COMPOSITING_MODE: '1' };
  const service = new DriverService(engine.driver, { hostname: HOST, port, args, env });
  const url = await service.start();

  const builder = new Builder().disableEnvironmentOverrides().usingServer(url);
  const driver = await builder.withCapabilities(engine.capabilities).build();

  async function close() {
    await driver.quit();
    await service.kill();
  }
  return { driver, close };
}
