/** Loads the core: from the network or, in a page that was saved as one file, from the page itself. */
import url from '../../../kv-wasm/pkg/kv_wasm_bg.wasm?url';
import weakenedUrl from '../../../kv-wasm/pkg-weakened/weakened_bg.wasm?url';
import { fromBase64, toBase64 } from '../state/packing';

/** The id of the element in which a saved page has the core, compressed and in base64. */
export const CORE_ID = 'kv-core';

/** Only a challenge that switches off a rule loads the weakened core. A saved page does not have it. */
export type Variant = 'correct' | 'weakened';

const compiled: Partial<Record<Variant, Promise<WebAssembly.Module>>> = {};

export function loadCore(variant: Variant): Promise<WebAssembly.Module> {
  return (compiled[variant] ??= download(variant)
    .then((body) =>
      WebAssembly.compileStreaming(new Response(body, { headers: { 'content-type': 'application/wasm' } })),
    )
    .catch(() => {
      delete compiled[variant];
      if (document.getElementById(CORE_ID) === null)
        throw new Error('the simulator could not be loaded; check your connection, and reload the page');
      throw new Error(
        variant === 'correct'
          ? 'this file is damaged or incomplete; ask its sender for another copy'
          : 'this challenge switches off a rule, which a saved file cannot do; open it on the web page',
      );
    }));
}

/** The core as a saved page contains it. */
export async function packedCore(): Promise<string> {
  const compressed = (await download('correct')).pipeThrough(new CompressionStream('gzip'));
  return toBase64(new Uint8Array(await new Response(compressed).arrayBuffer()));
}

async function download(variant: Variant): Promise<ReadableStream<Uint8Array<ArrayBuffer>>> {
  const saved = document.getElementById(CORE_ID)?.textContent;
  if (saved !== undefined && variant === 'weakened') throw new Error('the core is missing');
  if (saved !== undefined) return new Blob([fromBase64(saved)]).stream().pipeThrough(new DecompressionStream('gzip'));
  const { ok, body } = await fetch(variant === 'correct' ? url : weakenedUrl);
  if (!ok || body === null) throw new Error('the core is missing');
  return body;
}
