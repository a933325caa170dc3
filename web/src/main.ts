/** The entry point of the page. */
import { mount } from 'svelte';
import App from './App.svelte';
import { keepOffline } from './offline';

const target = document.getElementById('app');
if (target === null) throw new Error('index.html has no element for the app');

target.replaceChildren();
mount(App, { target });
keepOffline();
