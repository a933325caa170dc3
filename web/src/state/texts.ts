/** The texts of all lessons and challenges by their paths, which begin with `./`. The first screen does not load them. */
export default import.meta.glob<string>('./**/*.txt', {
  base: '../../lessons',
  query: '?raw',
  import: 'default',
  eager: true,
});
