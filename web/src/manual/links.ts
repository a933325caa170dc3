/** Turns the paths that the manual links to into addresses of the site. Paths begin at the root of the repository. */
import { figureAddress } from '../state/address';
import { ENTRIES, sectionOf } from '../state/course';

/** The folder of a document's page, such as `manual/tour/raft`. */
export function folderOf(path: string): string {
  return `manual/${path.replace(/^docs\//, '')}`.replace(/(\/README)?\.md$/, '').toLowerCase();
}

/** The root of the site, relative to a page in this folder. */
export function rootOf(folder: string): string {
  return folder ? '../'.repeat(folder.split('/').length) : './';
}

/** The address of a file, relative to the root of the site; `null` if only the repository has it. */
export function addressOf(path: string, documents: string[]): string | null {
  if (documents.includes(path)) return `${folderOf(path)}/`;
  if (path.startsWith('docs/images/')) return path.replace('docs', 'manual');

  // A link to a script leads to its place in the book.
  const entry = ENTRIES.find((known) => path === `web/lessons/${known.path.slice('./'.length)}`);
  if (entry === undefined) return null;
  if (entry.kind === 'challenge') return `book/#challenge/${entry.name}`;
  return sectionOf(entry) ?? figureAddress(entry.name, 0);
}
