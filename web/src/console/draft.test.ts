/** Tests that looking at a value in another format does not change it. */
import { expect, test } from 'vitest';
import { bytesOf, changesIndentation, draftIn, draftOf, type Format } from './draft';

const JSON_BYTES = new TextEncoder().encode('{"a": [1,2],\t"b":{ }}\n');

test('a value keeps its bytes through every format', () => {
  let draft = draftOf(JSON_BYTES);
  for (const format of ['JSON', 'text', 'JSON', 'hex', 'JSON', 'JSON'] as Format[]) {
    draft = draftIn(format, bytesOf(draft));
    expect(bytesOf(draft), format).toEqual(JSON_BYTES);
    expect(changesIndentation(draft)).toBe(false);
  }
});

test('typing into indented JSON stores what the field shows, with a warning', () => {
  const draft = draftIn('JSON', JSON_BYTES);
  draft.text = draft.text.replace('1', '3');

  expect(new TextDecoder().decode(bytesOf(draft))).toBe(draft.text);
  expect(changesIndentation(draft)).toBe(true);
});

test('a format that cannot show the bytes is refused', () => {
  const lineBreak = new Uint8Array([13, 10]);
  expect(draftOf(lineBreak)).toMatchObject({ format: 'hex', text: '0d 0a' });
  expect(() => draftIn('text', lineBreak)).toThrow('edit it in hexadecimal');
  expect(() => draftIn('JSON', new Uint8Array([97]))).toThrow('not JSON');
});
