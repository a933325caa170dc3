/** The first frames of the first lesson, which `web/first-scene.ts` computes while the page is built. */
declare module 'virtual:first-scene' {
  type Scene = import('./scene').Scene;
  const recording: { text: Scene['text']; frames: Omit<Scene, 'text'>[] };
  export default recording;
}
