/**
 * Reads the list that a teacher pastes: links with solutions, each with a student's name on the same line.
 *
 * The list comes from mails and spreadsheets, so its links may be wrapped over several lines, or escaped.
 */

export interface Submission {
  /** The number of the line, counted from 1. */
  line: number;
  /** Whatever else is on that line. */
  name: string;
  /** The link from its `#` on, or all of it if it has lost that part. Empty if the line has no link. */
  fragment: string;
}

/** A link to the page. The first group captures its fragment, such as `#solution=abc`, which is all that is needed. */
const LINK = /(?:\b(?:https?|file):[^\s#]*)?(#[a-z]+[=/][^\s,;"'<>()]*)/g;
/** Any address on the web, or of a file. */
const ANY_URL = /\b(?:https?|file):\/\/[^\s"<>]*/g;
/**
 * A link that a mail service has escaped, or put inside one of its own. `#solution=` has then become `#solution%3D`,
 * `%23solution%3D`, `%23solution=` or `*solution=`. The first group captures the solution, which ends at `__;`, at `&`,
 * or at any character that it cannot contain.
 */
const REDIRECT =
  /(?:\b(?:https?|file):[^\s<>]*?)?(?:(?:#|%23)solution%3D|(?:%23|\*)solution=)([\w.-]*?)(?:__;|&|(?![\w.-]))[^\s<>"]*/gi;
/** Mail programs wrap lines at no fewer characters than this. */
const WRAP_WIDTH_MIN = 60;
/** A line that could be the continuation of a wrapped link. */
const LINK_PIECE = /^[\w.-]+>?$/;

/** Returns a submission for each link, and for each other line that is not empty. */
export function submissions(text: string): Submission[] {
  return joinWrappedLinks(text.split(/\r?\n/)).flatMap((pasted, index) => {
    // Turn links that a mail service has changed back into the form that `LINK` finds.
    const line = pasted.replace(REDIRECT, '#solution=$1');
    const name = nameIn(line);
    return fragmentsIn(line).map((fragment) => ({ line: index + 1, name, fragment }));
  });
}

/** What remains of a line without its links, and without the quotes, brackets and separators around them. */
function nameIn(line: string): string {
  const withoutLinks = line.replace(LINK, '').replace(ANY_URL, '');
  // Tabs separate the columns of a spreadsheet, and angle brackets a name from its mail address.
  const fields = withoutLinks.replace(/"|\(\)/g, ' ').split(/[\t<>]/);
  return fields
    .map((field) => field.replace(/\s+/g, ' ').replace(/^[ ,;:]+|[ ,;:]+$/g, ''))
    .filter(Boolean)
    .join(', ');
}

/** The different fragments in a line. A line with only other text gets one too, so that it is reported. */
function fragmentsIn(line: string): string[] {
  const fragments = [...line.matchAll(LINK)].map(([, fragment = '']) => fragment);
  if (fragments.length === 0 && line.trim()) return [line.match(ANY_URL)?.[0] ?? ''];
  return [...new Set(fragments)];
}

/** Joins the pieces of links that were wrapped. Their lines become empty, so that all others keep their numbers. */
function joinWrappedLinks(lines: string[]): string[] {
  const joined = [...lines];
  // The line to which further pieces are appended.
  let start = 0;

  for (let index = 1; index < lines.length; index += 1) {
    const line = lines[index]!;
    const previous = lines[index - 1]!;

    // A wrapped link fills each of its lines but the last, so a piece must follow a long line. The first piece must
    // instead be long itself: a short word right after a link is more likely the name of a student who has sent none.
    const isFirstPiece = index === start + 1;
    const looksWrapped = (isFirstPiece ? line : previous).length >= WRAP_WIDTH_MIN;
    if (looksWrapped && LINK_PIECE.test(line)) {
      joined[start] += line;
      joined[index] = '';
    } else {
      start = index;
    }
  }
  return joined;
}
