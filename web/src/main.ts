/** The entry point of the page: shows the lessons, or loads the Lab. */
import { mount } from 'svelte';
import { parseAddress } from './lessons/address';
import Lessons from './lessons/Lessons.svelte';
import { keepOffline } from './offline';

const target = document.getElementById('app');
if (target === null) throw new Error('index.html has no element for the app');

const wantsLab = () => parseAddress(location.hash).kind === 'lab';
const isLab = wantsLab();

// Each half has its own styles, keys and workers. Loading the page again leaves none of them behind.
addEventListener('hashchange', (event) => {
  if (wantsLab() === isLab) return;
  event.stopImmediatePropagation();
  location.reload();
});

if (isLab) void import('./lab').then(({ openLab }) => openLab(target));
else mount(Lessons, { target });
keepOffline();
