/** The icons that `build/icons.ts` provides when the page is built: the content of an SVG of 24 by 24 for each name. */
declare module 'virtual:icons' {
  const shapes: Record<(typeof import('../../build/icons').NAMES)[number], string>;
  export default shapes;
}
