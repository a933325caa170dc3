/** Loads the WebAssembly core, the lessons and the manual, for the steps of the build that need them. */
import { readdirSync, readFileSync } from 'node:fs';

const urlOf = (path: string) => new URL(path, import.meta.url);

export async function loadCore(): Promise<typeof import('kv-wasm')> {
  const core: typeof import('kv-wasm') = await import(urlOf('../../kv-wasm/pkg/kv_wasm.js').href);
  core.initSync({ module: readFileSync(urlOf('../../kv-wasm/pkg/kv_wasm_bg.wasm')) });
  return core;
}

/** The texts of the files with this extension, by their paths below `lessons`, in order. */
export function readLessons(extension: 'txt' | 'md'): Map<string, string> {
  const paths = filesIn('../lessons/', extension);
  return new Map(paths.map((path) => [path, readText(`../lessons/${path}`)]));
}

/**
 * The texts of the manual, by their paths from the root of the repository. `xtask/src/page.rs` and `Dockerfile` name
 * the same files.
 */
export function readDocuments(): Map<string, string> {
  const paths = filesIn('../../docs/', 'md').map((path) => `docs/${path}`);
  paths.push('ARCHITECTURE.md', 'CHANGELOG.md', 'CONTRIBUTING.md');
  return new Map(paths.map((path) => [path, readText(`../../${path}`)]));
}

/** The sorted paths of the files with this extension below a folder. They have forward slashes, also on Windows. */
function filesIn(folder: string, extension: string): string[] {
  return readdirSync(urlOf(folder), { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith(`.${extension}`))
    .map((path) => path.replaceAll('\\', '/'))
    .sort();
}

function readText(path: string): string {
  return readFileSync(urlOf(path), 'utf8');
}
