/**
 * A value in the field of the key editor, written as text, as indented JSON, or in hexadecimal.
 *
 * A format is only a way to look at the bytes. Until the user types, a draft stands for exactly the bytes that it was
 * made from.
 */
import { fromHex, hexOf, indented, textOf } from './format';
import type { Bytes } from './keys';

export const FORMATS = ['text', 'JSON', 'hex'] as const;
export type Format = (typeof FORMATS)[number];

export interface Draft {
  format: Format;
  /** What is in the field. */
  text: string;
  /** The bytes that the draft was made from, and how the field showed them. */
  source: { bytes: Bytes; text: string };
}

/** Shows bytes as text if a field can hold them, and otherwise in hexadecimal. */
export function draftOf(bytes: Bytes): Draft {
  return draftIn(textOf(bytes) === null ? 'hex' : 'text', bytes);
}

/** Throws if the bytes cannot be written in this format. */
export function draftIn(format: Format, bytes: Bytes): Draft {
  const text = written(format, bytes);
  return { format, text, source: { bytes, text } };
}

/** What Put would store. Throws if the user has typed invalid hexadecimal. */
export function bytesOf({ format, text, source }: Draft): Bytes {
  if (text === source.text) return source.bytes;
  return format === 'hex' ? fromHex(text) : new TextEncoder().encode(text);
}

/** Whether Put would store an indentation that the value did not have, because the user has typed into it. */
export function changesIndentation({ format, text, source }: Draft): boolean {
  return format === 'JSON' && text !== source.text && source.text !== textOf(source.bytes);
}

function written(format: Format, bytes: Bytes): string {
  if (format === 'hex') return hexOf(bytes);

  const text = textOf(bytes);
  if (text === null) throw new Error('this value has bytes that a text field would change; edit it in hexadecimal');
  if (format === 'text') return text;

  try {
    return indented(text);
  } catch {
    throw new Error('this value is not JSON; edit it as text');
  }
}
