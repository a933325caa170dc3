/** The entry point of the console. It uses only types of the WebAssembly package. */
import { mount } from 'svelte';
import '../page.css';
import '../book/header.css';
import './console.css';
import { adoptTheme } from '../state/theme';
import Console from './Console.svelte';
import { closeOnEscape } from './layers';
import { catchLostFocus } from './lost-focus';
import { ignoreRepeatedPresses } from './repeated-presses';

try {
  document.documentElement.dataset['theme'] = localStorage.getItem('kv-theme') ?? '';
} catch {
  // Without storage, the system decides.
}
adoptTheme();

addEventListener('keydown', closeOnEscape);
ignoreRepeatedPresses();
catchLostFocus();
mount(Console, { target: document.body });
