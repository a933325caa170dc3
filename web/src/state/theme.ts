/** The choice between light and dark. */

export function switchTheme() {
  const { dataset } = document.documentElement;
  const isDark = dataset['theme'] ? dataset['theme'] === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches;
  dataset['theme'] = isDark ? 'light' : 'dark';
  try {
    localStorage.setItem('kv-theme', dataset['theme']);
  } catch {
    // Without storage, the choice is lost when the page is closed.
  }
}
