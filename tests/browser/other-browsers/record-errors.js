/** Runs first in each document under test. It keeps errors in the browser's storage, where they outlast a reload. */
{
  const KEY = 'recorded-errors';
  const record = (message) => {
    const earlier = JSON.parse(localStorage.getItem(KEY));
    localStorage.setItem(KEY, JSON.stringify([...earlier, String(message)]));
  };

  if (localStorage.getItem(KEY) === null) localStorage.setItem(KEY, '[]');

  addEventListener('error', (event) => record(event.message));
  addEventListener('unhandledrejection', (event) => record(event.reason));
  addEventListener('securitypolicyviolation', (event) => record(`${event.violatedDirective}: ${event.blockedURI}`));
  console.error = (...parts) => record(parts.join(' '));
}
