/** The metadata group: the leader is killed, another node takes over, and the panels and the timeline show it. */
import { expect, seriousFindings, test, variants } from './playground.js';

const KILL = { name: 'Kill the leader' };

/** The state of each node in the Raft panel. */
function lanes(page) {
  return page.locator('.lanes > li').evaluateAll((items) =>
    items.map(({ dataset }) => ({
      node: `n${Number(dataset.node) + 1}`,
      role: dataset.role,
      term: Number(dataset.term),
      last: Number(dataset.last),
      commit: Number(dataset.commit),
    })),
  );
}

/** The leader in the Raft panel; null if there is none. */
async function leader(page) {
  return (await lanes(page)).find(({ role }) => role === 'leader') ?? null;
}

/** Opens the Raft panel and waits for a leader. */
async function openRaft(playground) {
  await playground.show('Raft');
  await expect.poll(() => leader(playground.page)).not.toBeNull();
  return leader(playground.page);
}

/** The simulated time, in seconds. */
async function clock(page) {
  const [minutes, seconds] = (await page.getByLabel('Simulated time').textContent()).split(':').map(Number);
  return 60 * minutes + seconds;
}

/** Waits for a leader with a later term, and returns it. */
async function successor(playground, before) {
  // With slow links, an election may take several terms.
  const term = async () => (await leader(playground.page))?.term ?? 0;
  await expect.poll(term, { timeout: 60_000 }).toBeGreaterThan(before.term);
  return leader(playground.page);
}

test('another node takes over within seconds, and all logs become equal', async ({ playground }) => {
  const { page } = playground;
  const before = await openRaft(playground);
  const killedAt = await clock(page);
  await page.getByRole('button', KILL).click();
  await expect(playground.node(before.node)).toHaveAttribute('data-state', 'down');
  const after = await successor(playground, before);
  expect((await clock(page)) - killedAt).toBeLessThan(30);
  expect(after.node).not.toBe(before.node);
  await expect(playground.disc(after.node)).toHaveAttribute('aria-label', new RegExp(`leads in term ${after.term}`));
  await expect(playground.panel('Cluster')).toContainText(`${after.node} leads in term ${after.term}`);
  await expect(playground.panel('Cluster')).toContainText('members can join and leave again');
  await expect
    .poll(async () => {
      const up = (await lanes(page)).filter(({ role }) => role !== 'down');
      return up.length === 4 && up.every(({ last, commit }) => last === up[0].last && commit === last);
    })
    .toBe(true);

  const leaders = page.locator('.leaders span');
  await expect(leaders.last()).toHaveAttribute('data-leader', after.node);
  await expect(leaders.last()).toHaveAttribute('data-term', String(after.term));
  // The timeline still shows later leaders after going back.
  const count = await leaders.count();
  await playground.timeline().focus();
  await page.keyboard.press('Home');
  await expect(page.getByLabel('Simulated time')).toHaveText('0:00.000');
  await expect(leaders).toHaveCount(count);
  await page.keyboard.press('End');
  const text = `${after.node}, leader of term ${after.term}`;
  await expect(playground.timeline()).toHaveAttribute('aria-valuetext', new RegExp(text));
  await expect(page.locator('.tip')).toContainText(text);
});

test('if the leader is killed while paused, the election begins when the run continues', async ({ playground }) => {
  const { page } = playground;
  const before = await openRaft(playground);
  await page.getByRole('button', { name: 'Pause' }).click();
  await page.keyboard.press('k');
  await expect(playground.node(before.node)).toHaveAttribute('data-state', 'down');
  await expect(playground.panel('Cluster')).toContainText('Press play');
  await expect(page.getByRole('button', KILL)).toBeDisabled();
  await page.getByRole('button', { name: 'Play' }).click();
  const after = await successor(playground, before);
  await page.getByRole('button', { name: `Bring ${before.node} back` }).click();
  await expect(playground.panel('Cluster')).not.toContainText('leads in term');
  const oldLeader = async () => (await lanes(page)).find(({ node }) => node === before.node);
  await expect.poll(oldLeader).toMatchObject({ role: 'follower', term: after.term });
});

test('the inspector shows the role of a node, and the event log can replace the Raft log', async ({ playground }) => {
  const { page } = playground;
  const before = await openRaft(playground);
  await expect(playground.panel('Event log')).toBeHidden();
  await playground.node(before.node).locator('.info').click();
  await expect(playground.panel('Inspector')).toContainText(/Metadata leader\s*n\d/);
  await expect(playground.panel('Inspector')).toContainText(/Raft role\s*leader/);
  await playground.show('Event log');
  await expect(playground.panel('Event log')).toBeVisible();
  await expect(playground.panel('Raft')).toBeHidden();
});

for (const width of variants([360, 390])) {
  test.describe(`on a phone of ${width} pixels`, () => {
    test.use({ viewport: { width, height: 844 }, hasTouch: true, isMobile: true });

    test('the leader can be killed by touch, and the panel fits on the screen', async ({ playground }) => {
      const { page } = playground;
      const before = await openRaft(playground);
      await page.getByRole('button', KILL).tap();
      await expect(playground.node(before.node)).toHaveAttribute('data-state', 'down');
      await successor(playground, before);
      expect(
        await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth),
      ).toBe(0);
      expect(await seriousFindings(page)).toEqual([]);
    });
  });
}

for (const colorScheme of variants(['dark', 'light'])) {
  test.describe(`the Raft panel in the ${colorScheme} theme`, () => {
    test.use({ colorScheme, contextOptions: { reducedMotion: 'reduce' } });

    test('has no serious findings of axe, and has descriptions for screen readers', async ({ playground }) => {
      const before = await openRaft(playground);
      expect(await seriousFindings(playground.page)).toEqual([]);
      const list = playground.page.getByRole('list', { name: 'Logs of the metadata group' });
      const progress = '\\d+ entries, on disk up to \\d+, committed up to \\d+';
      await expect(list).toContainText(new RegExp(`${before.node}, leader, term ${before.term}: ${progress}`));
    });
  });
}
