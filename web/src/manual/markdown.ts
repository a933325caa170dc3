/** The manual's Markdown: code is highlighted, an excerpt has its path as a caption, and what is wide can scroll. */
import highlighter from 'highlight.js/lib/core';
import bash from 'highlight.js/lib/languages/bash';
import ini from 'highlight.js/lib/languages/ini';
import javascript from 'highlight.js/lib/languages/javascript';
import json from 'highlight.js/lib/languages/json';
import python from 'highlight.js/lib/languages/python';
import rust from 'highlight.js/lib/languages/rust';
import shell from 'highlight.js/lib/languages/shell';
import yaml from 'highlight.js/lib/languages/yaml';
import MarkdownIt, { type Token } from 'markdown-it';

for (const [name, language] of Object.entries({ bash, ini, javascript, json, python, rust, shell, yaml }))
  highlighter.registerLanguage(name, language);

/** Code of up to this many characters stays on one line, even on a phone. */
const UNBROKEN_MAX = 28;

export const markdown = new MarkdownIt();
const { rules } = markdown.renderer;
const { escapeHtml } = markdown.utils;

/** Only GitHub draws Mermaid diagrams. The site leaves them out. */
export function isDiagram({ info }: Token): boolean {
  return info.trim() === 'mermaid';
}

// A block of code may name the file that it quotes after its language.
rules['fence'] = (tokens, index) => {
  const token = tokens[index]!;
  if (isDiagram(token)) return '';

  const { info, content } = token;
  const [language = '', path] = info.trim().split(/\s+/);
  const code = highlighter.getLanguage(language)
    ? highlighter.highlight(content, { language }).value
    : escapeHtml(content);
  const caption = path ? `<figcaption>${escapeHtml(path)}</figcaption>` : '';
  return `<figure class="listing">${caption}<pre tabindex="0"><code>${code}</code></pre></figure>\n`;
};

rules['code_inline'] = (tokens, index) => {
  const { content } = tokens[index]!;
  const attributes = content.length > UNBROKEN_MAX ? ' class="long"' : '';
  return `<code${attributes}>${escapeHtml(content)}</code>`;
};

rules['table_open'] = () => '<div class="table" tabindex="0"><table>\n';
rules['table_close'] = () => '</table></div>\n';

rules['heading_close'] = (tokens, index) => {
  // The opening tag comes before the heading's text.
  const id = tokens[index - 2]!.attrGet('id');
  return `<a class="permalink" href="#${id}" aria-hidden="true" tabindex="-1"></a></${tokens[index]!.tag}>\n`;
};

// `page.ts` ends a link with this token if only the repository has its file. The content is the file's path in
// parentheses, or empty if the text already names it.
rules['file_close'] = (tokens, index) => {
  const path = tokens[index]!.content;
  if (!path) return '</span>';
  return `</span><span class="path">${escapeHtml(path)}</span>`;
};
