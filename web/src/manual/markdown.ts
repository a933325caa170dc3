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
import MarkdownIt from 'markdown-it';

for (const [name, language] of Object.entries({ bash, ini, javascript, json, python, rust, shell, yaml }))
  highlighter.registerLanguage(name, language);

/** Code of up to this many characters stays on one line, even on a phone. */
const UNBROKEN_MAX = 28;

export const markdown = new MarkdownIt();
const [{ rules }, { escapeHtml }] = [markdown.renderer, markdown.utils];

rules['fence'] = (tokens, index) => {
  const { info, content } = tokens[index]!;
  const [language = '', path] = info.trim().split(/\s+/);
  // Only GitHub draws these.
  if (language === 'mermaid') return '';
  const code = highlighter.getLanguage(language)
    ? highlighter.highlight(content, { language }).value
    : escapeHtml(content);
  const caption = path ? `<figcaption>${escapeHtml(path)}</figcaption>` : '';
  return `<figure class="listing">${caption}<pre tabindex="0"><code>${code}</code></pre></figure>\n`;
};
rules['code_inline'] = (tokens, index) => {
  const { content } = tokens[index]!;
  return `<code${content.length > UNBROKEN_MAX ? ' class="long"' : ''}>${escapeHtml(content)}</code>`;
};
rules['table_open'] = () => '<div class="table" tabindex="0"><table>\n';
rules['table_close'] = () => '</table></div>\n';
rules['heading_close'] = (tokens, index) => {
  const id = tokens[index - 2]!.attrGet('id');
  return `<a class="permalink" href="#${id}" aria-hidden="true" tabindex="-1"></a></${tokens[index]!.tag}>\n`;
};
/** In place of a link to a file that only the repository has. The content is its path, unless the text has that. */
rules['file_close'] = (tokens, index) => {
  const { content } = tokens[index]!;
  return `</span>${content && ` <span class="path">(${escapeHtml(content)})</span>`}`;
};
