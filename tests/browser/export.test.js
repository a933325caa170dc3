/** The exported page: it works offline, and opens a link with the release that made it. */
import { execFileSync } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { PAGE, servePage } from './browser.js';
import { expect, test } from './playground.js';

const EXPORT = fileURLToPath(new URL('../../web/build/export.js', import.meta.url));

test.use({ serviceWorkers: 'allow' });

/** Exports a built page, and returns the build of its core. */
function exportTo(site, page) {
  return /build (\w+)/.exec(execFileSync(process.execPath, [EXPORT, site, page], { encoding: 'utf8' }))[1];
}

/** Makes another release: a copy of the page whose core has another build. Returns its folder. */
function otherRelease() {
  const folder = test.info().outputPath('release');
  const build = exportTo(test.info().outputPath('probe'), PAGE);
  cpSync(PAGE, folder, { recursive: true, filter: (path) => !path.endsWith('.br') });
  const module = join(
    folder,
    readdirSync(folder, { recursive: true }).find((name) => name.endsWith('.wasm')),
  );
  writeFileSync(module, readFileSync(module, 'latin1').replaceAll(build, '0'.repeat(build.length)), 'latin1');
  return folder;
}

test('a link from the release before opens with the core that made it', async ({ page, context, watch }) => {
  const site = test.info().outputPath('site');
  const before = exportTo(site, otherRelease());
  const server = await servePage(site);
  const { url, hash } = await (await watch(page).open(`${server.url}#lab`)).share();

  expect(exportTo(site, PAGE)).not.toBe(before);
  const copy = await watch(await context.newPage()).open(url);
  await expect(copy.page).toHaveURL(url.replace('#', `core/${before}/#`));
  await expect(copy.page.getByRole('status').filter({ hasText: 'Reproduced exactly' })).toContainText(hash);
  await expect(copy.hash()).toHaveAttribute('title', new RegExp(`Core build ${before}`));
  await context.close();
  server.close();
});

test('after the first load, the whole page works without its server', async ({ page, watch }) => {
  const server = await servePage();
  const playground = watch(page);
  await page.goto(server.url);
  await page.waitForFunction(() => navigator.serviceWorker.controller !== null);
  server.close();
  await page.reload();
  await playground.open(`${server.url}?offline#lab`);
  const { hash } = await playground.share();
  await page.reload();
  await expect(page.getByRole('status').filter({ hasText: 'Reproduced exactly' })).toContainText(hash);
});
