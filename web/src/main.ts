/** The entry point of the page. */
const target = document.getElementById('app');
if (target === null) throw new Error('index.html has no element for the app');

void import('./lab').then(({ openLab }) => openLab(target));
