/** Formats times, sizes, counts and names for people. */

/** Formats a time in microseconds as seconds, or as minutes and seconds. */
export function formatTime(us: number): string {
  const seconds = us / 1e6;
  if (seconds < 60) return `${seconds.toFixed(2)} s`;
  const minutes = Math.floor(seconds / 60);
  return `${minutes} min ${(seconds - 60 * minutes).toFixed(1)} s`;
}

/** Formats a time in microseconds like a clock, such as 1:02.345. The width hardly changes. */
export function formatClock(us: number): string {
  const ms = Math.floor(us / 1_000);
  const minutes = Math.floor(ms / 60_000);
  const seconds = Math.floor(ms / 1_000) % 60;
  return `${minutes}:${String(seconds).padStart(2, '0')}.${String(ms % 1_000).padStart(3, '0')}`;
}

/** Formats a short time in microseconds, in the largest unit that fits. */
export function formatSpan(us: number): string {
  if (us < 1_000) return `${Math.round(us)} µs`;
  if (us < 1e6) return `${Math.round(us / 1_000)} ms`;
  return `${(us / 1e6).toFixed(1)} s`;
}

/** Formats a number of bytes. */
export function formatBytes(bytes: number): string {
  if (bytes < 1_024) return `${bytes} B`;
  if (bytes < 1_024 ** 2) return `${(bytes / 1_024).toFixed(1)} KiB`;
  return `${(bytes / 1_024 ** 2).toFixed(1)} MiB`;
}

/** Formats a share from 0 to 1 in percent; a dash if it is unknown. */
export function formatShare(share: number | null | undefined): string {
  if (share === null || share === undefined) return '–';
  const percent = 100 * share;
  return `${percent > 0 && percent < 10 ? percent.toFixed(1) : Math.round(percent)} %`;
}

/** Formats a factor, such as 2.3×; a dash if it is unknown. */
export function formatTimes(times: number | null | undefined): string {
  return times === null || times === undefined ? '–' : `${times.toFixed(1)}×`;
}

/** Formats a playback speed. */
export function formatSpeed(speed: number): string {
  return `${speed}×`;
}

/** Formats a number with its noun. */
export function count(number: number, one: string, many = `${one}s`): string {
  return `${number} ${number === 1 ? one : many}`;
}

/** A text with at most this many characters. */
export function shortened(text: string, most: number): string {
  const characters = [...text];
  return characters.length <= most ? text : `${characters.slice(0, most - 1).join('')}…`;
}

/** The name of the node with this index. */
export function nodeName(index: number): string {
  return `n${index + 1}`;
}

/** The index of the node with this name. */
export function nodeIndex(name: string): number {
  return Number(name.slice(1)) - 1;
}

/** Turns the name of a setting into a label, without its unit. */
export function label(name: string): string {
  const text = name.replace(/_(ms|bytes(?!_per))(?=_|$)/, '').replaceAll('_', ' ');
  return text.charAt(0).toUpperCase() + text.slice(1);
}
