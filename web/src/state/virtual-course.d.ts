/** The list that `build/course.ts` makes when the page is built. */
declare module 'virtual:course' {
  /** Each has its path below `lessons`, its title, its number of steps, and its terms and other words between semicolons. */
  export const scripts: [string, string, number, string, string][];
  /** Each has its folder on the site, and the names of the scripts that are its sections in the book. */
  export const chapters: { folder: string; title: string; sections: string[] }[];
  export const homeText: string;
}
