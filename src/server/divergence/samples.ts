/** Compares this member's samples of the replicated state with those of a peer. */
import type { StateSample } from "../../apply/index.js";
import { checksumsModulus } from "../../storage/backend/index.js";

/** The result of comparing two members. */
export interface Comparison {
  /** The first Raft index at which they are known to differ, or else the last one at which they agree. */
  readonly index: number;
  /** What differs, or null if they agree. */
  readonly difference: string | null;
  /** Names of the values that differ, or else of those that were compared. */
  readonly names: readonly string[];
}

/** Returns null if the members have not sampled a common index. `own` must be in index order. */
export function compareSamples(own: readonly StateSample[], peer: readonly StateSample[]): Comparison | null {
  let agreement: Comparison | null = null;
  // Each member counts its writes from its own start, so the totals of equal members differ by a constant.
  let firstOffset: number | undefined;
  for (const { index, state, written } of own) {
    const other = peer.find((sample) => sample.index === index);
    if (other === undefined) continue;
    const offset = (written - other.written + checksumsModulus) % checksumsModulus;
    firstOffset ??= offset;
    const compared = Object.keys(state).filter((name) => name in other.state);
    const names = compared.filter((name) => state[name] !== other.state[name]);
    const values = names.map((name) => `${name} is ${state[name]} here and ${other.state[name]} there`);
    if (names.length > 0) return { index, names, difference: `at Raft index ${index}, ${values.join(", ")}` };
    if (offset !== firstOffset)
      return { index, names: ["checksum"], difference: `the recent writes up to Raft index ${index} differ` };
    agreement = { index, names: compared, difference: null };
  }
  return agreement;
}

/** Returns the well-formed samples in a peer's JSON. */
export function parseSamples(json: unknown): StateSample[] {
  if (!Array.isArray(json)) return [];
  return json.filter((sample: Partial<StateSample> | null): sample is StateSample => {
    if (typeof sample?.state !== "object" || sample.state === null) return false;
    return [sample.index, sample.written, ...Object.values(sample.state)].every(Number.isSafeInteger);
  });
}
