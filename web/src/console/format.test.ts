/** Tests that keys and values survive their way into text. */
import { expect, test } from 'vitest';
import { fromHex, hexOf, indented, shellWord, textOf } from './format';

test('indenting keeps strings and large numbers', () => {
  expect(indented('{"a, b":[9007199254740993, {}]}')).toBe('{\n  "a, b": [\n    9007199254740993,\n    {}\n  ]\n}');
});

test('bytes that a text field would change are shown in hexadecimal', () => {
  expect([textOf(fromHex('61 0a')), textOf(fromHex('0d0a')), textOf(fromHex('ff'))]).toEqual(['a\n', null, null]);
  expect(hexOf(fromHex('00FF'))).toBe('00 ff');
  expect(() => fromHex('abc')).toThrow('two hexadecimal digits');
});

test('a copied command runs nothing that is in a key', () => {
  expect(['cart/1', "'; $(x)", 'a\n'].map(shellWord)).toEqual(['cart/1', "''\\''; $(x)'", "$'\\x61\\x0a'"]);
});
