/** The grading page: each grade belongs to its student, on the page and in a real spreadsheet. */
import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { button, expect, linkOf, live, pack, seriousFindings, test } from './fixtures.js';
import { checked, make } from './challenges.js';

const MANUAL = await readFile(new URL('../../docs/challenges.md', import.meta.url), 'utf8');
/** The manual's example has no lines that vary, so the same moves solve it for every name. */
const CHALLENGE = /```text\n([^`]*)/.exec(MANUAL)[1];
const SOLUTION = ['cut n1 n3', 'write phone', 'read laptop'];

/** Returns a function that makes the link of any student, for this build of the page. */
async function linkMaker(page, server) {
  await page.goto(`${server.url}#challenge=${pack(CHALLENGE)}`);
  await Promise.all([live(page).waitFor(), checked(page)]);
  await make(page, SOLUTION[0]);

  const start = (await linkOf(page)).replace(/[\w-]+$/, '');
  return (student, moves = SOLUTION) => start + pack(JSON.stringify({ source: CHALLENGE, student, moves }));
}

async function grade(page, server, lines) {
  await page.goto(`${server.url}#grade=${pack(CHALLENGE)}`);
  await page.getByLabel('Links for').fill(lines.join('\n'));
  await button(page, 'Grade').click();
  await button(page, 'Export CSV').waitFor();
}

/** Opens a CSV file in LibreOffice Calc, and returns its rows. Each cell has its type, its text and any formula. */
async function openInCalc(page, file, separator) {
  const folder = test.info().outputPath('calc');
  // The options are the separator, the quote, UTF-8, the first line, no column types, American English, that quotes do
  // not make a text, and that dates and truth values are detected. So Calc guesses as much as it can.
  const options = `${separator.charCodeAt(0)},34,76,1,,1033,false,true`;
  await promisify(execFile)('soffice', [
    `-env:UserInstallation=${pathToFileURL(`${folder}/profile`)}`,
    '--headless',
    `--infilter=Text - txt - csv (StarCalc):${options}`,
    ...['--convert-to', 'fods', '--outdir', folder, file],
  ]);

  const readRows = (xml) => {
    const sheet = new DOMParser().parseFromString(xml, 'text/xml');
    return [...sheet.getElementsByTagName('table:table-row')].map((row) =>
      [...row.children].flatMap((element) => {
        const cell = {
          type: element.getAttribute('office:value-type'),
          text: element.textContent.trim(),
          formula: element.getAttribute('table:formula'),
        };
        return Array(Number(element.getAttribute('table:number-columns-repeated') ?? 1)).fill(cell);
      }),
    );
  };
  return page.evaluate(readRows, await readFile(`${folder}/grades.fods`, 'utf8'));
}

test('similar names keep their own grades, and one link under two names is flagged', async ({ page, server }) => {
  const linkFor = await linkMaker(page, server);
  await grade(page, server, [
    `Li Wei ${linkFor('Li Wei', ['wait'])}`,
    `Wei Li ${linkFor('Wei Li')}`,
    `Ann Lee ${linkFor('Ann')}`,
    `Ann Smith ${linkFor('Ann')}`,
    `Roy, Bob ${linkFor('Bob Roy')}`,
    `Cleo ${linkFor('Cleo').slice(0, -9)}`,
    'Dev',
  ]);

  expect(await page.locator('tbody tr').allTextContents()).toEqual(
    [
      /Li Wei\s*not solved/,
      /Wei Li\s*solved/,
      /Ann Lee\s*flagged/,
      /Ann Smith\s*flagged/,
      /Roy, Bob\s*solved/,
      /Cleo\s*1 unreadable link\s*–/,
      /Dev\s*–/,
    ].map((row) => expect.stringMatching(row)),
  );
  await expect(page.getByRole('listitem').nth(1)).toContainText('also listed for “Ann Smith”');
  await expect(page.getByText('2 solved, 2 flagged, 1 not solved, 1 rejected, 1 without a link')).toBeVisible();
  expect(await seriousFindings(page)).toEqual([]);

  await page.getByLabel('Links for').fill(`Li Wei ${linkFor('Li Wei')}`);
  await expect(page.locator('tbody tr')).toHaveCount(0);
  await button(page, 'Grade').click();
  await expect(page.locator('tbody tr')).toHaveText([/Li Wei\s*solved/]);
});

test('in LibreOffice, each name is text, and no cell is a formula', async ({ page, server }) => {
  const plain = ['Lê Thị Hạ', 'राम', 's00123', 'Lee, Ann "Al"'];
  const marked = ['00123', '\t=1+1', '=2+2', '+49 30', '-1', '@A1', '1e5', '1/2', '50%', '(7)', 'TRUE', 'May 5'];
  const linkFor = await linkMaker(page, server);
  await grade(page, server, [
    ...[...plain, ...marked].map((name) => linkFor(name)),
    `Bob ${linkFor('x;=1+1;')}`,
    `Cleo ${linkFor('Cleo').slice(0, -9)}`,
    'Dev',
  ]);

  const [download] = await Promise.all([page.waitForEvent('download'), button(page, 'Export CSV').click()]);
  const file = test.info().outputPath('grades.csv');
  await download.saveAs(file);

  const [, ...rows] = await openInCalc(page, file, ',');
  const names = [...plain, ...marked.map((name) => `'${name.trim()}`), 'Bob', 'Cleo', 'Dev'];
  expect(rows.map(([name]) => name)).toEqual(names.map((text) => ({ type: 'string', text, formula: null })));
  expect(rows[0].slice(1, 3)).toMatchObject([{ text: 'solved' }, { type: 'float', text: '3' }]);

  const [damaged, missing] = rows.slice(-2).map((row) => row.slice(-2).map(({ text }) => text));
  expect(damaged).toEqual(['1', expect.stringContaining('damaged')]);
  expect(missing).toEqual(['0', expect.stringContaining('no link')]);

  // In many countries, a spreadsheet splits at semicolons unless it is told otherwise.
  const cells = [...rows, ...(await openInCalc(page, file, ';'))].flat();
  expect(cells.filter(({ formula }) => formula !== null)).toEqual([]);
});
