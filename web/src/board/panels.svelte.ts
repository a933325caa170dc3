/** Which panel the drawer shows. */

export type Tab = 'clients' | 'settings' | 'inspector' | 'raft' | 'log' | 'twin' | 'why';

export class Panels {
  tab = $state<Tab>('clients');
  help = $state(false);
}
