/** Faults that the user injects by clicking nodes and links. */
import { expect, test } from './playground.js';

test('the other nodes serve reads after a crash, and a link replays it', async ({ playground, context, watch }) => {
  await expect(await playground.ask('n1', 'Put', 'ours', 'kept')).toContainText('written');

  await playground.disc('n3').click();
  await expect(playground.node('n3')).toHaveAttribute('data-state', 'down');
  await expect(playground.node('n3')).toContainText('down');
  await expect(playground.panel('Cluster')).toContainText('n3 has lost power');

  for (const node of ['n1', 'n2', 'n4', 'n5']) {
    const answer = await playground.ask(node, 'Get', 'ours');
    await expect(answer).toHaveAttribute('data-outcome', 'done');
    await expect(answer).toContainText('kept');
    await expect(answer).not.toContainText(/answered by[^;]*n3/);
  }

  const { url, hash } = await playground.share();
  const copy = await watch(await context.newPage()).open(url);
  await expect(copy.page.getByRole('status').filter({ hasText: 'Reproduced exactly' })).toContainText(hash);
  await expect(copy.node('n3')).toHaveAttribute('data-state', 'down');
  await expect(copy.latest()).toContainText('n5 get ours');
  await expect(copy.latest()).toContainText('kept');
});

test('a restarted node still has its data', async ({ playground }) => {
  await playground.page.getByRole('button', { name: 'Kill n3 now' }).click();
  await expect(playground.node('n3')).toHaveAttribute('data-state', 'down');
  await playground.page.getByRole('button', { name: 'Bring n3 back' }).click();
  await expect(playground.node('n3')).toHaveAttribute('data-state', /up|suspected/);
  const log = playground.panel('Event log');
  await expect(log).toContainText('crash n3');
  await expect(log).toContainText(/boot 2, \d+ records read/);
});

test('a node that stays down is suspected by the others', async ({ playground }) => {
  await playground.disc('n2').click();
  await expect(playground.panel('Event log')).toContainText(/n2 is suspected: no heartbeat for \d+ ms/, {
    timeout: 60_000,
  });
  await expect(playground.panel('Cluster')).toContainText('suspect it', { timeout: 60_000 });
});

test('a link is cut and reconnected by clicking, and cut in one direction from its menu', async ({ playground }) => {
  const link = playground.link('n1', 'n2');
  await playground.clickLink('n1', 'n2');
  await expect(link).toHaveAttribute('data-cut', 'both');
  await playground.clickLink('n1', 'n2');
  await expect(link).toHaveAttribute('data-cut', 'none');
  await playground.page.getByRole('button', { name: 'Cut only from n1 to n2' }).click();
  await expect(link).toHaveAttribute('data-cut', '0>1');
  await expect(link).toHaveAttribute('aria-label', /cut from n1 to n2 only/);
  await playground.page.getByRole('button', { name: 'Heal the network' }).click();
  await expect(link).toHaveAttribute('data-cut', 'none');
  await expect(playground.panel('Event log').getByText('heal', { exact: true })).toHaveCount(1);
});

test('the effect of an action is visible while the run is paused', async ({ playground }) => {
  await playground.page.getByRole('button', { name: 'Pause' }).click();
  await playground.disc('n4').click();
  await expect(playground.node('n4')).toHaveAttribute('data-state', 'down');
  const clock = playground.page.getByLabel('Simulated time');
  const before = await clock.textContent();
  await playground.page.getByRole('button', { name: 'Step' }).click();
  await playground.page.getByRole('button', { name: 'Step' }).click();
  await expect(clock).not.toHaveText(before);
});

test('the replicas of a key are shown with their values', async ({ playground }) => {
  await playground.ask('n2', 'Put', 'found', 'here');
  const replicas = playground.panel('Clients').locator('.replicas');
  await expect(replicas).toContainText(/found is in partition \d+,\s+on n\d, n\d, n\d/);
  await expect(replicas.getByRole('listitem').filter({ hasText: /here \[n\d:\d+\]/ })).toHaveCount(3);
  await expect(playground.page.locator('.node.replica')).toHaveCount(3);
});

test('a double click on Restart never wipes the node', async ({ playground }) => {
  const inspector = await playground.show('Inspector');
  const button = (name) => inspector.getByRole('button', { name, exact: true });
  await inspector.getByRole('combobox', { name: 'Node to inspect' }).selectOption('n2');
  await playground.page.evaluate(() =>
    addEventListener(
      'click',
      ({ clientX, clientY }) => {
        window.clicked = [clientX, clientY];
      },
      true,
    ),
  );
  for (const position of [0.1, 0.5, 0.9]) {
    await button('Crash n2').click();
    const { width, height } = await button('Restart n2').boundingBox();
    await button('Restart n2').click({ position: { x: width * position, y: height / 2 } });
    await expect(button('Crash n2')).toBeVisible();
    const under = await playground.page.evaluate(
      () => document.elementFromPoint(...window.clicked)?.closest('button')?.textContent ?? '',
    );
    expect(under).not.toContain('Wipe');
  }
});

test('a node can be suspended and resumed, or wiped and restarted', async ({ playground }) => {
  const inspector = await playground.show('Inspector');
  await inspector.getByRole('combobox', { name: 'Node to inspect' }).selectOption('n2');
  await inspector.getByRole('button', { name: 'Suspend n2' }).click();
  await expect(playground.node('n2')).toHaveAttribute('data-state', 'paused');
  await inspector.getByRole('button', { name: 'Resume n2' }).click();
  await expect(playground.node('n2')).toHaveAttribute('data-state', /up|suspected/);

  await inspector.getByRole('button', { name: 'Wipe n2' }).click();
  await inspector.getByRole('button', { name: 'Erase its disk' }).click();
  await expect(playground.node('n2')).toHaveAttribute('data-state', 'down');
  await expect(playground.panel('Cluster')).toContainText('n2 has lost its disk');
  await expect(inspector).toContainText('it becomes a new node with the same name');
  await inspector.getByRole('button', { name: 'Restart n2' }).click();
  await expect(playground.node('n2')).toHaveAttribute('data-state', /up|suspected/);
});
