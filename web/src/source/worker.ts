/** The worker that runs the correct core. */
import * as core from 'kv-wasm';
import { serve } from './calls';

serve(core);
