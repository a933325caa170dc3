<script lang="ts">
  // The messages that have no words, as dots. They move in every frame, so they are painted and not laid out.
  import type { Picture } from 'kv-wasm';
  import { between, type Form } from './layout';
  import type { Scenery } from './scenery';

  const { scenery, traffic }: { scenery: Scenery; traffic: Picture['traffic'] } = $props();
  let canvas: HTMLCanvasElement;
  let look = $state.raw<{ width: number; height: number; form: Form } | null>(null);

  $effect(() => {
    const observer = new ResizeObserver(([entry]) => {
      const { width, height } = entry!.contentRect;
      [canvas.width, canvas.height] = [width * devicePixelRatio, height * devicePixelRatio];
      look = {
        width,
        height,
        form: getComputedStyle(canvas).getPropertyValue('--form') === 'wide' ? 'wide' : 'narrow',
      };
    });
    observer.observe(canvas);
    return () => observer.disconnect();
  });

  $effect(() => {
    if (look === null) return;
    const { width, height, form } = look;
    const pen = canvas.getContext('2d')!;
    pen.setTransform(devicePixelRatio, 0, 0, devicePixelRatio, 0, 0);
    pen.clearRect(0, 0, width, height);
    pen.fillStyle = '#8590a6';
    for (const [from, to, progress] of traffic) {
      const { x, y } = between(scenery.place(form, from), scenery.place(form, to), progress / 1_000);
      pen.beginPath();
      pen.arc((x * width) / 100, (y * height) / 100, 2.5, 0, 2 * Math.PI);
      pen.fill();
    }
  });
</script>

<canvas bind:this={canvas}></canvas>

<style>
  canvas {
    position: absolute;
    width: 100%;
    height: 100%;
    pointer-events: none;
  }
</style>
