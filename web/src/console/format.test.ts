/** Tests that keys and values survive their way into text. */
import { expect, test } from 'vitest';
import { fromHex, hexOf, indented, preview, shellWord, textOf } from './format';

test('indenting keeps strings and large numbers', () => {
  expect(indented('{"a, b":[9007199254740993, {}]}')).toBe('{\n  "a, b": [\n    9007199254740993,\n    {}\n  ]\n}');
});

test('bytes that a text field would change are shown in hexadecimal', () => {
  expect([textOf(fromHex('61 0a')), textOf(fromHex('0d0a')), textOf(fromHex('ff'))]).toEqual(['a\n', null, null]);
  expect(hexOf(fromHex('00FF'))).toBe('00 ff');
  expect(() => fromHex('abc')).toThrow('two hexadecimal digits');
});

test('a value is shown whole, or with a mark and its size', () => {
  const text = (value: string) => new TextEncoder().encode(value);
  expect(preview(text('a'.repeat(1_024)))).toBe('a'.repeat(1_024));
  expect(preview(text('a'.repeat(1_503)))).toBe(`${'a'.repeat(1_024)}… (1,503 bytes in all)`);
  expect(preview(new Uint8Array(200))).toBe(`0x${'00'.repeat(200)}`);
  expect(preview(new Uint8Array(200), 6)).toBe('0x0000… (200 bytes in all)');
  expect(preview(text('a🍕'), 2)).toBe('a… (5 bytes in all)');
});

test('a copied command runs nothing that is in a key', () => {
  expect(['cart/1', "'; $(x)", 'a\n'].map(shellWord)).toEqual(['cart/1', "''\\''; $(x)'", "$'\\x61\\x0a'"]);
});
