/** The entry point of the console. It uses only types of the WebAssembly package. */
import { mount } from 'svelte';
import '../page.css';
import '../book/header.css';
import './console.css';
import { catchLostFocus } from '../input/focus';
import { routeKey } from '../input/keys';
import { ignoreRepeatedPresses } from '../input/repeated-presses';
import { adoptTheme } from '../state/theme';
import Console from './Console.svelte';

try {
  document.documentElement.dataset['theme'] = localStorage.getItem('kv-theme') ?? '';
} catch {
  // Without storage, the system decides.
}
adoptTheme();

addEventListener('keydown', (event) => routeKey(event));
// Nearly every button here changes a real cluster.
ignoreRepeatedPresses((control) => control.matches('input, textarea, [aria-label="Add a server"]'));
catchLostFocus();
mount(Console, { target: document.body });
