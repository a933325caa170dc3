/** The first frame of the first lesson, which `web/first-scene.ts` computes while the page is built. */
declare module 'virtual:first-scene' {
  const snapshot: import('../source/source').Snapshot;
  export default snapshot;
}
