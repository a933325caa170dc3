/** Notices the errors of scripts. WebKit tells its driver of none, so a copy of the page records them itself. */
import { cpSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { PAGE } from '../browser.js';

const RECORDER = 'record-errors.js';

/** Copies the built page, adds the recorder to each document, and returns the folder of the copy. */
export function copyPageWithRecorder() {
  const folder = mkdtempSync(join(tmpdir(), 'kv-page-'));
  // A server would prefer the compressed documents, which lack the recorder.
  cpSync(PAGE, folder, { recursive: true, filter: (path) => !/\.html\.\w+$/.test(path) });

  const documents = readdirSync(folder, { recursive: true }).filter((file) => file.endsWith('index.html'));
  for (const file of documents) {
    const path = join(folder, file);
    // The console's security policy allows no inline script.
    cpSync(new URL(RECORDER, import.meta.url), join(dirname(path), RECORDER));
    const html = readFileSync(path, 'utf8').replace('</title>', `</title><script src="${RECORDER}"></script>`);
    writeFileSync(path, html);
  }
  return folder;
}

/** Returns and forgets the errors of the origin that is shown. Without a recorder, the result is null. */
export function takeErrors(driver) {
  return driver.executeScript((key) => {
    const errors = JSON.parse(localStorage.getItem(key));
    if (errors) localStorage.setItem(key, '[]');
    return errors;
  }, 'recorded-errors');
}
