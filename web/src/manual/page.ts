/**
 * Turns one Markdown document of the repository into a page of the manual, while the site is built.
 *
 * markdown-it parses the document into a flat list of tokens, in which an element is an opening token, its content, and
 * a closing token. Before these are rendered, this file changes them: sections get anchors, and links to other files
 * point at the site. The sections are also returned, because the navigation and the search are made from them.
 */
import { posix } from 'node:path';
import Slugger from 'github-slugger';
import type { Token } from 'markdown-it';
import { addressOf, folderOf, rootOf } from './links';
import { isDiagram, markdown } from './markdown';

export interface Page {
  folder: string;
  title: string;
  /** The first paragraph. */
  summary: string;
  html: string;
  sections: Section[];
}

/** A heading and what follows it, or a row of a table that defines a name. */
export interface Section {
  /** `h1` to `h6`, or `tr`. */
  tag: string;
  id: string;
  name: string;
  /** What the page shows below a heading, or in a row. Each paragraph, cell and line of code is on a line. */
  text: string;
  /** The links and images in the section. */
  links: SectionLink[];
}

export interface Link {
  text: string;
  /** Relative to the root of the site. */
  address: string;
}

export interface SectionLink extends Link {
  /** The place on that page, with its `#`. Empty if the address says all. */
  anchor: string;
}

/** What is needed to rewrite the links of a document. */
interface LinkContext {
  /** The path of the document. */
  from: string;
  /** The paths of all documents that become pages. */
  documents: string[];
  /** The paths of the files that the document quotes. The captions of these excerpts show them. */
  excerpts: string[];
}

/** The documents in which each row of a table defines the name in its first cell. */
const DOCUMENTS_WITH_DEFINING_ROWS = /^docs\/(reference\/|glossary)/;
/** A link without a scheme. The groups are its path and its anchor, which may be empty. */
const RELATIVE_LINK = /^([^:#]+)(#.*|)$/;
/** A link to a run on the page that `kv play` serves. The group is the address of the run. */
const LINK_TO_RUN = /^http:\/\/127\.0\.0\.1:7700\/(#.+)$/;

/** `documents` has the paths of all documents that become pages. */
export function readPage(path: string, text: string, documents: string[]): Page {
  const tokens = markdown.parse(text, {});
  if (tokens[0]?.tag !== 'h1') throw new Error(`${path}: line 1: begin with a heading`);

  // The opening line of a quoted excerpt has the language, and then the path of the file.
  const excerpts = tokens.flatMap(({ info }) => info.split(' ')[1] ?? []);
  const sections = readSections(tokens, { from: path, documents, excerpts });

  const firstParagraph = tokens.findIndex(({ tag }) => tag === 'p');
  // The token after the opening tag holds the paragraph's text.
  const summary = plainText(tokens[firstParagraph + 1]!.children);
  const html = markdown.renderer.render(tokens, markdown.options, {});
  return { folder: folderOf(path), title: sections[0]!.name, summary, html, sections };
}

/** Divides a document into sections. This changes the tokens: sections get anchors, and links point at the site. */
function readSections(tokens: Token[], context: LinkContext): Section[] {
  const slugger = new Slugger();
  const sections: Section[] = [];
  // The first token is a heading, which sets this.
  let section!: Section;

  for (const [index, token] of tokens.entries()) {
    const isRow =
      token.type === 'tr_open' && tokens[index + 1]?.tag === 'td' && DOCUMENTS_WITH_DEFINING_ROWS.test(context.from);
    if (isRow || token.type === 'heading_open') {
      // In a row, the opening tag of the first cell comes before the name.
      const nameToken = tokens[index + (isRow ? 2 : 1)]!;
      const name = plainText(nameToken.children);
      // The anchors of headings must equal GitHub's. The prefix keeps a row from using up the anchor of a heading.
      const id = slugger.slug(isRow ? `row ${name}` : name);

      section = { tag: token.tag, id, name, text: '', links: [] };
      sections.push(section);
      token.attrSet('id', id);
    }

    // What follows a table belongs to its heading again, and not to its last row.
    if (token.type === 'table_close') section = sections.findLast(({ tag }) => tag !== 'tr')!;

    section.links.push(...rewriteLinks(token.children ?? [], context));

    const isHeadingText = tokens[index - 1]?.type === 'heading_open';
    if (token.content && !isHeadingText) section.text += `${shownText(token)}\n`;
  }
  return sections;
}

/** The text of a block as a reader sees it. The search quotes it, and the browser must find that quote again. */
function shownText(token: Token): string {
  if (token.children) return plainText(token.children.filter(({ type }) => type !== 'image'));
  return isDiagram(token) ? '' : token.content;
}

/** Points relative links at the site, and returns them. A link to a file that the site lacks becomes its path. */
function rewriteLinks(tokens: Token[], { from, documents, excerpts }: LinkContext): SectionLink[] {
  const links: SectionLink[] = [];

  for (const [start, token] of tokens.entries()) {
    const isImage = token.type === 'image';
    const attribute = isImage ? 'src' : 'href';
    const target = String(token.attrGet(attribute) ?? '');

    // The site has the same runs, wherever it is served.
    const [, run] = LINK_TO_RUN.exec(target) ?? [];
    if (run) token.attrSet(attribute, rootOf(folderOf(from)) + run);

    const [, relative, anchor = ''] = RELATIVE_LINK.exec(target) ?? [];
    if (relative === undefined) continue;

    const path = posix.join(posix.dirname(from), decodeURI(relative));
    // An image is a single token. The text of a link reaches to its closing token.
    const end = isImage ? start : tokens.findIndex(({ type }, index) => index > start && type === 'link_close');
    const text = plainText(tokens.slice(start, end));
    const address = addressOf(path, documents);

    if (address !== null) {
      // An address in the book already has an anchor, and cannot take a second one.
      const keptAnchor = address.includes('#') ? '' : anchor;
      token.attrSet(attribute, rootOf(folderOf(from)) + address + keptAnchor);
      links.push({ text, address, anchor: keptAnchor });
    } else if (isImage) {
      throw new Error(`${from}: move the image ${path} into docs/images`);
    } else {
      // The link becomes a span. `markdown.ts` renders its end, with the path unless the reader already sees that.
      const isPathKnown = excerpts.includes(path) || namesFile(text, path);
      Object.assign(token, { tag: 'span', attrs: [['title', `${path} in the source of kv`]] });
      Object.assign(tokens[end]!, { type: 'file_close', content: isPathKnown ? '' : ` (${path})` });
    }
  }
  return links;
}

/** Whether the text of a link already says which file it leads to. */
function namesFile(text: string, path: string): boolean {
  const hasFileName = /[./]/.test(text) && text.includes(posix.basename(path));
  return hasFileName || path === text || path === `${text}.md`;
}

/** The text of inline tokens, without markup. */
function plainText(tokens: Token[] | null): string {
  return (tokens ?? []).map(({ type, content }) => (type === 'softbreak' ? ' ' : content)).join('');
}
