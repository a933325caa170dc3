/** Each link of the test report opens the run that it names, and that run plays to its end. */
import { readdirSync, readFileSync } from 'node:fs';
import { button, expect, finish, live, run, speed, test } from './fixtures.js';

const LESSONS = new URL('../../web/lessons/', import.meta.url);
const REPORT = readFileSync(new URL('../../docs/reference/test-report.md', import.meta.url), 'utf8');
const SITE = 'http://127.0.0.1:7700/';
const LINKS = [...REPORT.matchAll(/^(.*)\[run\]\((.*?)\)/gm)].map(([, row, url]) => ({ row, url }));

/** The texts of the scripts in a folder, by the addresses that `addressOf` gives their names. */
function scriptsIn(folder, addressOf) {
  const files = readdirSync(folder).filter((file) => file.endsWith('.txt'));
  const nameOf = (file) => file.replace(/^\d+-|\.txt$/g, '');
  return new Map(files.map((file) => [SITE + addressOf(nameOf(file)), readFileSync(new URL(file, folder), 'utf8')]));
}

const DEMOS = scriptsIn(new URL('requirements/', LESSONS), (name) => `#scene/${name}`);
const FIGURES = scriptsIn(LESSONS, (name) => `#figure/${name}/1`);

async function playDemo(page, script) {
  const [first, ...others] = [...script.matchAll(/^at \S+ say (.*)/gm)].map(([, text]) => text);
  const caption = run(page).locator('.caption');
  await expect(caption).toHaveText(first);
  await speed(page, 64);

  for (const text of others) {
    await expect(live(page)).toHaveAttribute('data-running', 'false');
    await button(page, 'Next').click();
    await expect(caption).toHaveText(text);
  }
}

test('the report links to each demo of a requirement, from the manual too', async ({ page, server }) => {
  expect(LINKS.map(({ url }) => url)).toEqual(expect.arrayContaining([...DEMOS.keys()]));

  await page.goto(new URL('manual/reference/test-report/', server.url).href);
  const links = page.getByRole('link', { name: 'run', exact: true });
  const targets = await links.evaluateAll((all) => all.map(({ href }) => href));
  expect(targets).toEqual(LINKS.map(({ url }) => new URL(url.replace(SITE, ''), server.url).href));
});

for (const [index, { row, url }] of LINKS.entries()) {
  test(`link ${index + 1} of the report plays ${url}`, async ({ page, open }) => {
    const script = DEMOS.get(url) ?? FIGURES.get(url);
    expect(script, 'the script that the link names').toBeDefined();
    const [, title] = /^title (.*)/m.exec(script);

    await open(url.replace(SITE, ''));
    await expect(page).toHaveTitle(`${title} · kv`);

    if (DEMOS.has(url)) {
      expect(row, 'a demo has the name of its requirement').toContain(title);
      await playDemo(page, script);
    } else {
      await finish(page);
    }
    await expect(page.getByRole('alert')).toHaveCount(0);
  });
}
