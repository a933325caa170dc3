/** Damaged and forged share links: the page says what is wrong and what to do. */
import { crc32 } from 'node:zlib';
import { expect, set, test } from './playground.js';

const DAMAGED = [
  ['incomplete', (url) => url.slice(0, -9)],
  ['in another format', (url) => url.replace(/#run=../, '#run=Ag')],
  ['not a run at all', (url) => url.replace(/#run=.*/, '#run=hello there')],
  ['empty', (url) => url.replace(/#run=.*/, '#run=')],
];

for (const [what, damage] of DAMAGED) {
  test(`a link that is ${what} is reported, and a new run starts`, async ({ playground, context, watch }) => {
    const { url } = await playground.share();
    const other = await watch(await context.newPage()).open(damage(url));
    const notice = other.page.getByRole('alert').filter({ hasText: 'cannot be opened' });
    await expect(notice).toContainText(/damaged|format/);
    await expect(other.page.getByRole('button', { name: 'Pause' })).toBeVisible();
    await notice.getByRole('button', { name: 'Close' }).click();
    await expect(notice).toBeHidden();
  });
}

test('a run with settings, cuts and crashes is reproduced exactly', async ({ playground, context, watch }) => {
  await set(playground, 'Loss', 12);
  await playground.clickLink('n2', 'n5');
  await expect(playground.link('n2', 'n5')).toHaveAttribute('data-cut', 'both');
  await playground.disc('n1').click();
  await playground.ask('n4', 'Put', 'a', 'b');
  await playground.disc('n1').click();
  await expect(playground.node('n1')).toHaveAttribute('data-state', /up|suspected/);
  const { url, hash } = await playground.share();
  const copy = await watch(await context.newPage()).open(url);
  await expect(copy.page.getByRole('status').filter({ hasText: 'Reproduced exactly' })).toContainText(hash);
  await expect(copy.link('n2', 'n5')).toHaveAttribute('data-cut', 'both');
  await expect(copy.page.getByLabel('Loss, exact')).toHaveValue('12');
});

/** Changes the bytes of a link and corrects the checksum. */
function forge(url, change) {
  const [page, text] = url.split('#run=');
  const bytes = [...Buffer.from(text, 'base64url').subarray(0, -4)];
  change(bytes);
  const sum = Buffer.alloc(4);
  sum.writeUInt32LE(crc32(Buffer.from(bytes)));
  return `${page}#run=${Buffer.concat([Buffer.from(bytes), sum]).toString('base64url')}`;
}

/** The position of the last number. Every byte of a number except its last one has the highest bit set. */
function lastNumber(bytes) {
  let at = bytes.length - 1;
  while (bytes[at - 1] >= 0x80) at -= 1;
  return at;
}

/** The bytes are: format, length of the build's name, the name, …, the number of events, the hash. */
const CHANGES = {
  build: (bytes) => {
    bytes[2] = bytes[2] === 0x61 ? 0x62 : 0x61;
  },
  hash: (bytes) => {
    bytes[lastNumber(bytes)] ^= 1;
  },
  events: (bytes) => {
    const hash = bytes.splice(lastNumber(bytes));
    bytes.splice(lastNumber(bytes), Infinity, 1, ...hash);
  },
};

const FORGED = [
  {
    what: 'of another build that behaves in the same way',
    changed: ['build'],
    role: 'status',
    text: /Reproduced exactly.*Core build \w+ made the link, and build \w+ replayed it/,
  },
  {
    what: 'of another build that behaves differently',
    changed: ['build', 'hash'],
    role: 'alert',
    text: /not the same run.*Core build \w+ made the link, and build \w+, which replayed it, behaves differently/,
  },
  {
    what: 'of another build that cannot be replayed',
    changed: ['build', 'events'],
    role: 'alert',
    text: /cannot be replayed: .*Core build \w+ made the link, and this is build \w+\. .* the release that made it/,
  },
  {
    what: 'of this build with another hash',
    changed: ['hash'],
    role: 'alert',
    text: /not the same run.*either the link was changed on the way or this is a bug in kv/,
  },
  {
    what: 'of this build with fewer events',
    changed: ['events'],
    role: 'alert',
    text: /cannot be replayed: the run has more events before its actions than it declares\. The same core build made/,
  },
];

for (const { what, changed, role, text } of FORGED) {
  test(`a link ${what} is explained`, async ({ playground, context, watch }) => {
    await playground.disc('n1').click();
    await expect(playground.node('n1')).toHaveAttribute('data-state', 'down');
    const { url } = await playground.share();
    const forged = forge(url, (bytes) => changed.forEach((name) => CHANGES[name](bytes)));
    const other = await watch(await context.newPage()).open(forged);
    const notice = other.page.getByRole(role).filter({ hasText: text });
    await expect(notice).toBeVisible();
    if (!changed.includes('build')) await expect(notice).not.toContainText('release');
    // If the run cannot be replayed, a new one starts.
    if (changed.includes('events')) await expect(other.page.getByRole('button', { name: 'Pause' })).toBeVisible();
    await notice.getByRole('button', { name: 'Close' }).click();
    await expect(notice).toBeHidden();
  });
}

test('an incomplete link of another build is reported as damaged', async ({ playground, context, watch }) => {
  const { url } = await playground.share();
  const other = await watch(await context.newPage()).open(forge(url, CHANGES.build).slice(0, -3));
  const notice = other.page.getByRole('alert').filter({ hasText: 'cannot be opened' });
  await expect(notice).toContainText('the link is damaged or incomplete');
  await expect(notice).not.toContainText('build');
});
