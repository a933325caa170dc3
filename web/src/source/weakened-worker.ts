/** The worker that runs the weakened core, in which a challenge can switch off a rule. */
import * as core from 'kv-wasm-weakened';
import { serve } from './calls';

serve(core);
