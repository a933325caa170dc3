/** Adds to a static page of the site what needs scripts: the search, the theme and the figures. */
import { mount } from 'svelte';
import './page.css';
import './book/header.css';
import './book/book.css';
import { InlineFigures } from './book/live-figures.svelte';
import Search from './book/Search.svelte';
import { catchLostFocus } from './input/focus';
import { ignoreRepeatedPresses, TOGGLES } from './input/repeated-presses';
import { keepOffline } from './offline';
import Site from './Site.svelte';
import { parseAddress, root } from './state/address';
import { adoptTheme, switchTheme } from './state/theme';

/** The most characters of a broken address that are put into the search field. */
const MISSING_NAME_MAX = 60;

adoptTheme();
catchLostFocus();
ignoreRepeatedPresses((control) => !control.matches(TOGGLES));

const isManual = document.querySelector('.manual') !== null;

// The live search takes the place of the static form. If the reader has followed a broken link, the search says so,
// and looks for the words of that link.
const form = document.querySelector('.banner form');
if (form) {
  mount(Search, {
    target: form.parentElement!,
    anchor: form,
    props: { root: root(), missing: missingName().slice(0, MISSING_NAME_MAX) },
  });
  form.remove();
}

document.querySelector('.theme')?.addEventListener('click', switchTheme);

// A printed page cannot play a figure, so it shows a picture of the figure's last frame. That picture is in a
// `<noscript>` element, whose content the browser keeps as plain text, which is cheap. Turn it into HTML for printing.
addEventListener('beforeprint', () => {
  for (const ending of document.querySelectorAll('.figure > noscript')) ending.outerHTML = ending.textContent;
});

// `Site` plays the figures, and opens what the URL's fragment asks for: `#write`, for example, opens the script editor.
// The manual gets no `Site`, because it has no figures, and there `#write` must simply lead to the heading "write".
if (!isManual) mount(Site, { target: document.body, props: { inlineFigures: new InlineFigures() } });
keepOffline(root(), isManual);

/** The page or heading that a broken link has asked for. Empty if the link that led here was not broken. */
function missingName(): string {
  // A link to a page that does not exist is redirected to the book, with the name of that page in `?missing=`.
  const named = new URLSearchParams(location.search).get('missing');
  if (named !== null) return named;

  // A fragment of the kind 'text' should be the id of an element, such as a heading. The other kinds, such as
  // `#figure/stale/1`, open a view and need no element.
  const anchor = parseAddress(location.hash).kind === 'text' ? location.hash.slice(1) : '';
  return document.getElementById(anchor) ? '' : anchor;
}
