/** The list that `build/course.ts` makes when the page is built. */
declare module 'virtual:course' {
  /** Each has its path below `lessons`, its title, and its number of steps. */
  export const scripts: [string, string, number][];
  export const firstText: string;
}
