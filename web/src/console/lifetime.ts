/** How long a value lives: as a node reports it, as the user reads and types it, and as a write asks for it. */
import { timeOf, UNITS } from './format';

/** `endsAtMs` is a time on the browser's clock. */
export type Lifetime = { kind: 'unlimited' } | { kind: 'timed'; endsAtMs: number } | { kind: 'lease'; id: string };

export const UNLIMITED: Lifetime = { kind: 'unlimited' };

/** The lifetime of a value that has this many milliseconds left; unlimited without a number. */
export function lifetimeIn(leftMs: number | string | null | undefined): Lifetime {
  return leftMs == null ? UNLIMITED : { kind: 'timed', endsAtMs: Date.now() + Number(leftMs) };
}

/** Reads a duration such as `90s` or `5 min`. */
export function parseLifetime(text: string): Lifetime {
  const [, digits, unit = ''] = /^([1-9]\d{0,11})\s*([a-z]+)$/.exec(text.trim()) ?? [];
  if (!Object.hasOwn(UNITS.ms, unit)) {
    throw new Error(
      'write the lifetime as a whole number above 0 with its unit, such as 90s, 5m, 2h or 7d; nothing was changed',
    );
  }
  return lifetimeIn(Number(digits) * UNITS.ms[unit]!);
}

/** The longer lifetime of two siblings. Siblings never have a lease. */
export function longerOf(one: Lifetime, other: Lifetime): Lifetime {
  if (one.kind !== 'timed' || other.kind !== 'timed') return UNLIMITED;
  return one.endsAtMs > other.endsAtMs ? one : other;
}

export function describeLifetime(lifetime: Lifetime): string {
  if (lifetime.kind === 'timed') return `expires at ${timeOf(lifetime.endsAtMs)}`;
  return lifetime.kind === 'lease' ? `ends with lease ${lifetime.id}` : 'never expires';
}

/** The options with which a put that is sent now gives its value this lifetime. */
export function optionsFor(lifetime: Lifetime): { ttl_ms?: string; lease?: string } {
  if (lifetime.kind === 'unlimited') return {};
  if (lifetime.kind === 'lease') return { lease: lifetime.id };

  // Nodes refuse a lifetime of zero.
  return { ttl_ms: String(Math.max(lifetime.endsAtMs - Date.now(), 1)) };
}
