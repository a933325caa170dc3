/** While time stands still, servers and messages can be inspected, and nothing breaks by accident. */
import { button, expect, figure, sentence, seriousFindings, test } from './fixtures.js';

const inspector = (page) => page.getByRole('region', { name: 'Inspector' });

test('a paused server shows its state, and a forced timeout can be followed by keyboard', async ({ page, open }) => {
  await open('#scene/playground');
  await button(page, 'Pause').click();
  const follower = await page
    .getByRole('rowheader', { name: /follower/ })
    .first()
    .locator('b')
    .textContent();
  await button(page, `Inspect ${follower}`).press('Enter');
  await expect(inspector(page)).toContainText(/follower.*currentTerm.*votedFor.*commitIndex/s);
  await expect(figure(page, follower)).not.toHaveAccessibleName(/crashed/);
  await button(page, 'Time out now').press('Enter');
  await expect(inspector(page)).toContainText(/PreVote.*rejected.*lastLogIndex/s);
  // A heartbeat may already have made it a follower again.
  await expect(sentence(page)).toContainText(`${follower} timed out. ${follower} asked for pre-votes`);
  expect(await seriousFindings(page)).toEqual([]);
  const first = await inspector(page).getByRole('heading').textContent();
  await button(page, 'Next message').press('Enter');
  await expect(inspector(page).getByRole('heading')).not.toHaveText(first);
  await page.keyboard.press('Escape');
  await expect(inspector(page)).toHaveCount(0);
});

test('a message that waits in a challenge is inspected, and half of the goal is ticked', async ({ page, open }) => {
  await open('#challenge/figure-8');
  await page
    .getByRole('button', { name: /^Inspect “no-op”/ })
    .last()
    .click();
  await expect(inspector(page)).toContainText(/AppendEntries.*On arrival.*prevLogIndex/s);
  expect(await seriousFindings(page)).toEqual([]);
  await button(page, 'Close').click();
  await page.getByRole('button', { name: /^Wait/ }).click();
  await expect(page.getByRole('list', { name: 'Parts of the goal' })).toContainText(/✓\s*Eggs are committed\s*○/);
});
