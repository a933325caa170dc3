<script lang="ts">
  // One stage: that of the run, or that of its twin. A click on either changes both.
  import type { Board } from '../board/board';
  import { Stage, type StageSelection } from '../stage/stage';

  const { board, isTwin = false }: { board: Board; isTwin?: boolean } = $props();

  let host: HTMLDivElement;

  const selection = $derived.by((): StageSelection => {
    const { node, side, hidden, message } = board.selection;
    const details = isTwin ? board.monitor.details?.twin : board.monitor.details;
    return {
      node,
      side,
      hidden,
      key: board.selection.ifSelected(details?.key),
      devices: details?.devices ?? [],
      message: isTwin ? null : message,
      why: isTwin ? null : board.why.shown,
    };
  });

  $effect(() => {
    const stage = new Stage(host, {
      onNode(node) {
        void board.faults.toggleNode(node);
        // The inspector knows nothing of a twin, and would hide its differences.
        if (board.twin.change === null) board.inspect(node);
      },
      onInspect: (node) => board.inspect(node),
      onLink: (from, to, oneWay) => void board.faults.toggleLink(from, to, oneWay),
      onMessage: (number) => (board.selection.message = isTwin ? null : number),
      onHover: (hover) => (board.selection.hover = hover),
      onWhy: (operation) => void board.why.ask({ operation }),
      onDevice(name) {
        board.selection.device = name;
        board.panels.tab = 'clients';
      },
    });
    if (!isTwin) board.focusNode = (node) => stage.focusNode(node);
    let request = requestAnimationFrame(function draw(now) {
      request = requestAnimationFrame(draw);
      if (!isTwin) board.pump(now);
      const { session } = board.playback;
      const frame = isTwin ? session.twinFrame : session.frame;
      if (frame) stage.draw(frame, session.clock, selection, now, isTwin ? undefined : session.words);
    });
    return () => {
      cancelAnimationFrame(request);
      stage.destroy();
    };
  });
</script>

<div class="stage" class:twin={isTwin} bind:this={host}></div>

<style>
  .stage {
    flex: 1;
    min-height: 0;
  }
  /* The inspector and explanations are about the original run. */
  .twin :global(:is(.info, .why)) {
    display: none;
  }
  @media (max-width: 760px) {
    .stage {
      flex: none;
      height: min(116vw, 480px);
      touch-action: pan-y pinch-zoom;
    }
  }
</style>
