<script lang="ts">
  // The playground's cards and its list of all settings, for real nodes.
  import type { View } from 'kv-wasm';
  import Slider from '../figure/Slider.svelte';
  import Cards from '../playground/Cards.svelte';
  import ControlColumn from '../playground/ControlColumn.svelte';
  import SearchableList from '../playground/SearchableList.svelte';
  import { cardsOf } from './cards';
  import type { Cluster } from './cluster.svelte';
  import type { Keyspace } from './keys';
  import type { Report } from './recording';
  import type { Settings } from './settings.svelte';

  interface Props {
    cluster: Cluster;
    latest: Report;
    keyspace: Keyspace;
    settings: Settings;
    show: (view: View) => void;
  }
  const { cluster, latest, keyspace, settings, show }: Props = $props();
  const sliders = $derived(settings.sliders);

  /** The members that have reported other settings. */
  const differingNames = $derived.by(() => {
    const ownDigest = latest.reports.find(({ name }) => name === latest.seen_by)?.settings_digest;
    return latest.reports.filter(({ settings_digest }) => settings_digest !== ownDigest).map(({ name }) => name);
  });
</script>

<ControlColumn moreLabel="All settings">
  {#snippet cards()}
    <Cards adjuster={settings} cards={cardsOf(cluster, keyspace)} {sliders} {show} />
  {/snippet}

  {#snippet more()}
    <SearchableList label="Find a setting" items={sliders}>
      {#snippet item(slider)}
        <div class="setting">
          <Slider adjuster={settings} {slider} />
          <p class="hint">{slider.help}</p>
        </div>
      {/snippet}
    </SearchableList>
  {/snippet}
</ControlColumn>

{#if cluster.isLive}
  <p class="hint note">
    {#if !cluster.gateway}Changes wait for Apply.{/if}
    {#if differingNames.length > 0}
      These are the settings of {latest.seen_by}. Others differ: {differingNames.join(', ')}.
    {/if}
  </p>
{/if}

<style>
  .setting {
    width: 100%;
  }
  .note {
    padding: 4px 8px 0;
    line-height: 1.3;
  }
</style>
