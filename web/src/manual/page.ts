/** Reads one document of the manual: its HTML, and the sections from which the navigation and the search are made. */
import { posix } from 'node:path';
import Slugger from 'github-slugger';
import type { Token } from 'markdown-it';
import { addressOf, folderOf, rootOf } from './links';
import { markdown } from './markdown';

export interface Page {
  folder: string;
  title: string;
  /** Its first paragraph. */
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
  text: string;
  /** Its links and images. Their addresses are relative to the root of the site. */
  links: { text: string; address: string }[];
}

/** The documents in which each row of a table defines the name in its first cell. */
const DEFINING = /^docs\/(reference\/|glossary)/;

/** `documents` has the paths of all documents that become pages. */
export function readPage(path: string, text: string, documents: string[]): Page {
  const tokens = markdown.parse(text, {});
  if (tokens[0]?.tag !== 'h1') throw new Error(`${path}: line 1: begin with a heading`);
  const excerpts = tokens.flatMap(({ info }) => info.split(' ')[1] ?? []);
  const slugger = new Slugger();
  const sections: Section[] = [];
  let section!: Section;
  for (const [at, token] of tokens.entries()) {
    const isRow = token.type === 'tr_open' && tokens[at + 1]?.tag === 'td' && DEFINING.test(path);
    if (isRow || token.type === 'heading_open') {
      const name = plain(tokens[at + (isRow ? 2 : 1)]!.children);
      // GitHub has no anchors for rows, so they must not take those of headings.
      section = { tag: token.tag, id: slugger.slug(isRow ? `row ${name}` : name), name, text: '', links: [] };
      sections.push(section);
      token.attrSet('id', section.id);
    }
    if (token.type === 'table_close') section = sections.findLast(({ tag }) => tag !== 'tr')!;
    if (token.content) section.text += `${token.children ? plain(token.children) : token.content}\n`;
    section.links.push(...rewriteLinks(token.children ?? [], path, documents, excerpts));
  }
  const summary = plain(tokens[tokens.findIndex(({ tag }) => tag === 'p') + 1]!.children);
  const html = markdown.renderer.render(tokens, markdown.options, {});
  return { folder: folderOf(path), title: sections[0]!.name, summary, html, sections };
}

/** Points relative links at the site, and returns them. A link to a file that the site lacks becomes its path. */
function rewriteLinks(tokens: Token[], from: string, documents: string[], excerpts: string[]): Section['links'] {
  return tokens.flatMap((token, at) => {
    const attribute = token.type === 'image' ? 'src' : 'href';
    const [, relative, anchor] = /^([^:#]+)(#.*|)$/.exec(String(token.attrGet(attribute) ?? '')) ?? [];
    if (relative === undefined) return [];
    const path = posix.join(posix.dirname(from), decodeURI(relative));
    const end = token.type === 'image' ? at : tokens.findIndex((it, index) => index > at && it.type === 'link_close');
    const [text, address] = [plain(tokens.slice(at, end)), addressOf(path, documents)];
    if (address !== null) {
      token.attrSet(attribute, rootOf(folderOf(from)) + address + (address.includes('#') ? '' : anchor));
      return { text, address };
    }
    if (token.type === 'image') throw new Error(`${from}: move the image ${path} into docs/images`);
    const isNamed = excerpts.includes(path) || (/[./]/.test(text) && text.includes(posix.basename(path)));
    Object.assign(token, { tag: 'span', attrs: [['title', `${path} in the source of kv`]] });
    Object.assign(tokens[end]!, {
      type: 'file_close',
      content: isNamed || [text, `${text}.md`].includes(path) ? '' : path,
    });
    return [];
  });
}

function plain(tokens: Token[] | null): string {
  return (tokens ?? []).map(({ type, content }) => (type === 'softbreak' ? ' ' : content)).join('');
}
