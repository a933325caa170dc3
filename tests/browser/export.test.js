/** The exported page: it works offline, and opens a link with the release that made it. */
import { execFileSync } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { PAGE, servePage } from './browser.js';
import { expect, ONE_KEY, linkOf, test } from './fixtures.js';

const EXPORT = fileURLToPath(new URL('../../web/build/export.js', import.meta.url));

test.use({ serviceWorkers: 'allow' });

/** Exports a built page, and returns the build of its core. */
function exportTo(site, page) {
  return /build ([\w-]+)/.exec(execFileSync(process.execPath, [EXPORT, site, page], { encoding: 'utf8' }))[1];
}

/** Makes another release: a copy of the page whose stage has another build. Returns its folder. */
function otherRelease() {
  const folder = test.info().outputPath('release');
  const build = exportTo(test.info().outputPath('probe'), PAGE);
  cpSync(PAGE, folder, { recursive: true, filter: (path) => !path.endsWith('.br') });
  const module = join(
    folder,
    readdirSync(folder, { recursive: true }).find((name) => /kv_wasm.*\.wasm$/.test(name)),
  );
  const stage = build.split('-')[1];
  writeFileSync(module, readFileSync(module, 'latin1').replaceAll(stage, '0'.repeat(stage.length)), 'latin1');
  return folder;
}

test('a link from the release before opens with the page that made it', async ({ page, context, open }) => {
  const site = test.info().outputPath('site');
  const before = exportTo(site, otherRelease());
  const server = await servePage(site);
  const url = await linkOf(await open(server.url + ONE_KEY));

  expect(exportTo(site, PAGE)).not.toBe(before);
  await open(url);
  await expect(page).toHaveURL(url.replace('#', `core/${before}/#`));
  await expect(page.getByRole('alert')).toHaveCount(0);
  await context.close();
  server.close();
});

test('after the first load, the whole page works without its server', async ({ page, open }) => {
  const server = await servePage();
  await page.goto(server.url);
  await page.waitForFunction(() => navigator.serviceWorker.controller !== null);
  server.close();
  await open(await linkOf(await open(`${server.url}?offline${ONE_KEY}`)));
  await expect(page.getByRole('alert')).toHaveCount(0);
});
