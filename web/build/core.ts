/** The core, the lessons and the manual, for the steps of the build that read them. */
import { readdirSync, readFileSync } from 'node:fs';

const at = (path: string) => new URL(path, import.meta.url);

export async function loadCore(): Promise<typeof import('kv-wasm')> {
  const core: typeof import('kv-wasm') = await import(at('../../kv-wasm/pkg/kv_wasm.js').href);
  core.initSync({ module: readFileSync(at('../../kv-wasm/pkg/kv_wasm_bg.wasm')) });
  return core;
}

/** The texts of the files with this extension, by their paths below `lessons`, in order. */
export function readLessons(extension: 'txt' | 'md'): Map<string, string> {
  const files = readdirSync(at('../lessons/'), { recursive: true, encoding: 'utf8' });
  const paths = files.filter((it) => it.endsWith(`.${extension}`)).map((it) => it.replaceAll('\\', '/'));
  return new Map(paths.sort().map((path) => [path, readFileSync(at(`../lessons/${path}`), 'utf8')]));
}

/** The texts of the manual, by their paths from the root. `xtask/src/page.rs` and `Dockerfile` name the same files. */
export function readDocuments(): Map<string, string> {
  const files = readdirSync(at('../../docs/'), { recursive: true, encoding: 'utf8' });
  const paths = files.filter((it) => it.endsWith('.md')).map((it) => `docs/${it.replaceAll('\\', '/')}`);
  paths.sort().push('ARCHITECTURE.md', 'CHANGELOG.md', 'CONTRIBUTING.md');
  return new Map(paths.map((path) => [path, readFileSync(at(`../../${path}`), 'utf8')]));
}
