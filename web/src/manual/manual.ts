/** Puts the pages of the manual together: their order, the data of the search, and links from the book to the tour. */
import type { Passage } from '../search/passage';
import { readPage, type Link, type Page, type Section } from './page';

export interface Manual {
  pages: Page[];
  /** The headings of `docs/README.md`, each with the pages that it lists. */
  groups: { name: string; links: Link[] }[];
}

/** `texts` has each document by its path from the root of the repository. */
export function readManual(texts: Map<string, string>): Manual {
  const paths = [...texts.keys()];
  const pages = [...texts].map(([path, text]) => readPage(path, text, paths));
  return { pages, groups: groupsOf(pages) };
}

/** Lists each page once: under the heading of the index that first links to it, or else at the end. */
function groupsOf(pages: Page[]): Manual['groups'] {
  const index = pages.find(({ folder }) => folder === 'manual')!;
  const unlisted = pages
    .filter((page) => page !== index)
    .map(({ title, folder }) => ({ text: title, address: `${folder}/` }));

  const groups: Manual['groups'] = [];
  // The first section is the title of the index.
  for (const section of index.sections.slice(1)) {
    const links: Link[] = [];
    for (const { address } of section.links) {
      const position = unlisted.findIndex((page) => page.address === address);
      if (position >= 0) links.push(...unlisted.splice(position, 1));
    }
    groups.push({ name: section.name, links });
  }

  groups.at(-1)?.links.push(...unlisted);
  return groups.filter(({ links }) => links.length > 0);
}

/** All that the search can find. */
export function passagesOf({ pages }: Manual): Passage[] {
  const links = pages.flatMap(({ sections }) => sections).flatMap(({ links }) => links);

  return pages.flatMap((page) =>
    page.sections.map((section, index) => {
      const address = addressIn(page, section);
      const linkTexts = links.filter((link) => link.address + link.anchor === address).map(({ text }) => text);
      return {
        term: section.name,
        title: breadcrumbsOf(page, index).join(' › '),
        address,
        labels: [...new Set(linkTexts)],
        text: section.text,
      };
    }),
  );
}

/** The titles that lead to the section with this index: the manual, the page and, for a row of a table, its heading. */
function breadcrumbsOf({ title, sections }: Page, index: number): (string | undefined)[] {
  if (index === 0) return ['Manual'];

  const heading = sections.slice(0, index).findLast(({ tag }) => tag !== 'tr');
  const isRowUnderHeading = sections[index]!.tag === 'tr' && heading?.tag !== 'h1';
  return isRowUnderHeading ? ['Manual', title, heading?.name] : ['Manual', title];
}

/** The parts of the tour that link to this address of the book. */
export function toursOf({ pages }: Manual, address: string | null): Link[] {
  const tourPages = pages.filter(({ folder }) => folder.startsWith('manual/tour/'));

  const tours: Link[] = [];
  for (const page of tourPages) {
    const section = page.sections.find(({ links }) => links.some((link) => link.address === address));
    if (section) tours.push({ text: page.title, address: addressIn(page, section) });
  }
  return tours;
}

function addressIn({ folder }: Page, { tag, id }: Section): string {
  return tag === 'h1' ? `${folder}/` : `${folder}/#${id}`;
}
