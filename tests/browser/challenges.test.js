/** The challenges: each is solved by keyboard on a phone's screen. A teacher writes one, and grades its links. */
import { readFileSync } from 'node:fs';
import { buttonOf, CHALLENGES, checked, make, solutionOf } from './challenges.js';
import { button, expect, figure, linkOf, live, pack, seriousFindings, shows, slider, test } from './fixtures.js';

const EXAMPLE = /```text\n([^`]*)/.exec(readFileSync(new URL('../../docs/challenges.md', import.meta.url), 'utf8'))[1];
const goal = (page) => page.locator('.goal');

for (const challenge of CHALLENGES) {
  test(`the challenge "${challenge.name}" is solved with its goal in view`, async ({ page, open }) => {
    await page.setViewportSize({ width: 390, height: 664 });
    await open(`#challenge/${challenge.name}`);
    if (challenge.hasAttacks) {
      await button(page, 'Run 100 attacks').press('Enter');
      await expect(goal(page)).toContainText(/Attack \d+ succeeded/);
    }
    for (const move of await solutionOf(page, challenge)) {
      await expect(goal(page)).toContainText('Goal:');
      await make(page, move);
    }
    if (challenge.hasAttacks) await button(page, 'Run 100 attacks').press('Enter');
    await page.locator('[data-status=solved]').waitFor();
    await expect(goal(page)).toBeInViewport({ ratio: 0.99 });
    if (!/^without /m.test(challenge.text)) return;
    await button(page, 'Replay against the correct core').press('Enter');
    await expect(goal(page)).toContainText('the same moves fail');
  });
}

test('a click is a move, which survives a reload and can be undone @quick', async ({ page, open }) => {
  await open('#challenge/stale-read');
  await figure(page, 'n2').click();
  await shows(page, 'n2', 'crashed');
  await page.reload();
  await shows(page, 'n2', 'crashed');
  expect(await seriousFindings(page)).toEqual([]);
  await button(page, 'Undo').click();
  await shows(page, 'n2', 'has milk');
  await open('#challenge/not-sure');
  await figure(page, 'n2').click();
  await expect(page.getByLabel('Inspector')).toBeVisible();
  await expect(goal(page)).toContainText('0 moves');
});

test('undo moves the sliders back, and the moves outlast a visit to another challenge', async ({ page, open }) => {
  await open('#challenge/two-crashes');
  const quorum = slider(page, 'write_quorum');
  for (const move of ['set replicas 5', 'set read_quorum 3', 'set write_quorum 3']) await make(page, move);
  await button(page, 'Undo').click();
  await expect(quorum).toHaveAttribute('aria-valuetext', '2');
  await page.evaluate(() => (location.hash = '#challenge/stale-read'));
  await expect(goal(page)).toContainText('0 moves');
  await page.goBack();
  await expect(goal(page)).toContainText('2 changes');
});

test('a projector shows the moves of the largest challenge', async ({ page, open }) => {
  await page.setViewportSize({ width: 1280, height: 720 });
  await open('#challenge/figure-8');
  await expect(buttonOf(page, 'wait')).toBeInViewport({ ratio: 0.99 });
});

test('a game goes on after its simulator has stopped', async ({ page, open }) => {
  await page.addInitScript(() => {
    const { postMessage } = Worker.prototype;
    Worker.prototype.postMessage = function (message) {
      if (message[0] === 'attackSettings') this.onmessage({ data: { error: 'a panic', crashed: true } });
      else postMessage.call(this, message);
    };
  });
  await open('#challenge/two-crashes');
  await make(page, 'set read_quorum 3');
  await button(page, 'Run 100 attacks').click();
  await expect(page.getByText('The attacks have ended.')).toBeVisible();
  await make(page, 'set write_quorum 3');
  await expect(goal(page)).toContainText('2 changes');
  await expect(page.getByText('The attacks have ended.')).toBeHidden();
});

test('a teacher writes a challenge, and grades good links among bad ones', async ({ page, server }) => {
  await page.goto(`${server.url}#write=${pack(EXAMPLE.replace('par 3', 'par 2'))}`);
  await expect(page.getByRole('alert')).toContainText('has 3 moves, but par is 2');
  await page.getByLabel('Text of the challenge').fill(EXAMPLE.replace('old cart', 'outdated cart'));
  await expect(page.getByLabel('Preview')).toContainText('outdated cart');
  await button(page, 'Check and play').click();
  await Promise.all([live(page).waitFor(), checked(page)]);
  for (const move of ['cut n1 n3', 'write laptop', 'read phone']) await make(page, move);
  const link = await linkOf(page);
  const forged = (source, moves) => link.replace(/[\w-]+$/, pack(JSON.stringify({ source, moves })));
  const cases = [
    [link.slice(0, -9), /rejected.*damaged/],
    [forged(EXAMPLE, 7), /rejected.*damaged/],
    [forged(CHALLENGES[2].text.replace('title ', 'title Not '), []), /rejected.*another challenge/],
    [link.replace('#solution=', '#solution=0'), /rejected.*another release/],
    [forged(EXAMPLE.replace('cut:1', 'cut'), []), /rejected.*changes the rules/],
    [forged(EXAMPLE, ['crash n1']), /rejected.*does not allow/],
    [forged(EXAMPLE, ['wait']), /not solved/],
  ];
  await page.goto(`${server.url}#grade=${pack(EXAMPLE)}`);
  await page.getByLabel('Links for').fill([...cases.map(([line]) => line), `Ann, ${link}`].join('\n'));
  await page.getByLabel('Accept only').uncheck();
  await button(page, 'Grade').click();
  await expect(page.getByRole('row', { name: /^Ann/ })).toContainText(/solved\s*3 moves/);
  await expect(page.getByRole('listitem')).toHaveText(cases.map(([, row]) => row));
  const [download] = await Promise.all([page.waitForEvent('download'), button(page, 'Export CSV').click()]);
  expect(readFileSync(await download.path(), 'utf8')).toContain('\r\nAnn,solved,3,0');
});

async function copied(page, label) {
  await button(page, label).click();
  await expect(page.getByText('Link copied.')).toBeVisible();
  return page.evaluate(() => navigator.clipboard.readText());
}

test('homework is set from a challenge, and from the grading page', async ({ page, open }) => {
  await open('#challenge/stale-read');
  const links = [await copied(page, 'Set as homework')];
  await page.getByRole('link', { name: 'Grade solutions' }).click();
  links.push(await copied(page, 'Copy link for homework'));

  for (const link of links) {
    await open(link);
    await expect(page.getByLabel('Your name')).toBeVisible();
  }
});

test('homework counts only for its student, and one table has all challenges', async ({ page, open, server }) => {
  const links = [];
  for (const name of ['two-leaders', 'figure-8']) {
    await open(`?homework#challenge/${name}`);
    await page.getByLabel('Your name').press('Escape');
    await page.keyboard.press('Escape');
    await page.getByLabel('Your name').fill('Ann Lee');
    await page.keyboard.press('Enter');
    await expect(page.getByText('the variant for Ann Lee')).toBeVisible();
    await Promise.all([live(page).waitFor(), checked(page)]);
    const moves = await solutionOf(
      page,
      CHALLENGES.find((challenge) => challenge.name === name),
    );
    for (const move of name === 'figure-8' ? moves.slice(0, 1) : moves) await make(page, move);
    if (name === 'figure-8') links.push(await linkOf(page));
    else links.push(await copied(page, 'Hand in'));
  }
  const unnamed = links[0].replace(/[\w-]+$/, pack(JSON.stringify({ source: CHALLENGES[0].text, moves: [] })));
  await page.goto(`${server.url}#grade`);
  await page
    .getByLabel('Links for')
    .fill(`Ann Lee ${links[0]}\nBob ${links[0]}\n${links[1]}\nCleo ${unnamed}\nDev with Ann Lee ${links[0]}`);
  await button(page, 'Grade').click();
  await expect(page.locator('tbody tr')).toHaveText([
    /Ann Lee\s*solved\s*2 moves, 3 hints\s*not solved/,
    /Bob\s*rejected\s*–/,
    /Cleo\s*–\s*–\s*rejected/,
    /Dev with Ann Lee\s*flagged/,
  ]);
  await expect(page.getByRole('listitem')).toHaveText([
    /made for “Ann Lee”/,
    /not solved/,
    /own variant/,
    /also listed for “Ann Lee”/,
  ]);
  expect(await seriousFindings(page)).toEqual([]);
});
