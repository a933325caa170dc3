/**
 * Tests that the links of earlier releases open, and show what they showed there.
 *
 * `tests/fixtures/RELEASE/links.json` has them. In `web`, `UPDATE=1 npx vitest run stored-links` records those of this
 * release, unless they exist. That needs the built JavaScript client.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { initSync } from 'kv-wasm';
import { expect, test } from 'vitest';
import { makeLinks } from './stored-links/make';
import { contentsOf } from './stored-links/open';

interface StoredLink {
  name: string;
  fragment: string;
  contents: object;
}

const FIXTURES = new URL('../../../tests/fixtures/', import.meta.url);

initSync({ module: readFileSync(new URL('../../../kv-wasm/pkg/kv_wasm_bg.wasm', import.meta.url)) });

function fileOf(release: string): URL {
  return new URL(`${release}/links.json`, FIXTURES);
}

function readJson(file: URL) {
  return JSON.parse(readFileSync(file, 'utf8'));
}

async function record(): Promise<void> {
  const { version } = readJson(new URL('../../package.json', import.meta.url));
  if (existsSync(fileOf(version))) return;

  const links: StoredLink[] = [];
  for (const [name, fragment] of Object.entries(await makeLinks())) {
    links.push({ name, fragment, contents: await contentsOf(fragment) });
  }
  mkdirSync(new URL(version, FIXTURES), { recursive: true });
  writeFileSync(fileOf(version), `${JSON.stringify(links, null, 2)}\n`);
}

if (process.env['UPDATE']) await record();

const releases = readdirSync(FIXTURES).filter((release) => existsSync(fileOf(release)));

test('the links of 0.5.0 are among the fixtures', () => {
  expect(releases).toContain('0.5.0');
});

for (const release of releases) {
  const links: StoredLink[] = readJson(fileOf(release));
  for (const { name, fragment, contents } of links) {
    test(`${name} of ${release} opens whole`, async () => {
      expect(await contentsOf(fragment)).toEqual(contents);
    });
  }
}
