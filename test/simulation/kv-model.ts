/**
 * The key-value model for the linearizability checker. Its state is the value of each key and etcd's revision, which
 * increases with every change and therefore orders the calls that report it.
 */
import { checkLinearizable, type Call, type Model, type Verdict } from "./linearizability.js";

/** A key and its value. A null value means that the key does not exist. */
export type KeyValue = readonly [key: string, value: string | null];

/** One call and its outcome. */
export interface KvCall {
  /** The writes happen only if this key has this value. If null, they are unconditional. */
  readonly guard: KeyValue | null;
  /** A null value deletes the key. */
  readonly writes: readonly KeyValue[];
  /** The response. Null if there was none, or if an error left it unknown whether the call took effect. */
  readonly response: {
    /** Whether the guard held. */
    readonly succeeded: boolean;
    /** The value of each of the call's keys before the call took effect. */
    readonly observed: readonly KeyValue[];
    readonly revision: number;
  } | null;
}

interface State {
  /** Lower bound of the current revision. */
  readonly revision: number;
  readonly values: ReadonlyMap<string, string>;
}

function valueOf(state: State, key: string): string | null {
  return state.values.get(key) ?? null;
}

/** Returns the values after the writes. Returns the same map if nothing changes, as when deleting a missing key. */
function written(values: ReadonlyMap<string, string>, writes: readonly KeyValue[]): ReadonlyMap<string, string> {
  if (!writes.some(([key, value]) => value !== null || values.has(key))) return values;
  const next = new Map(values);
  for (const [key, value] of writes) {
    if (value === null) next.delete(key);
    else next.set(key, value);
  }
  return next;
}

/** The sequential specification: a single copy of the data. */
const kvModel: Model<State, KvCall> = {
  initial: { revision: 1, values: new Map() },

  step(state, { guard, writes, response }) {
    const holds = guard === null || valueOf(state, guard[0]) === guard[1];
    const values = holds ? written(state.values, writes) : state.values;
    const changed = values !== state.values;
    if (response === null) return changed ? { revision: state.revision + 1, values } : null;
    if (response.succeeded !== holds) return null;
    if (response.observed.some(([key, value]) => valueOf(state, key) !== value)) return null;
    if (response.revision < (changed ? state.revision + 1 : state.revision)) return null;
    return { revision: response.revision, values };
  },

  hasPassed: ({ revision }, { response }) => response !== null && response.revision < revision,

  key({ revision, values }) {
    const sorted = [...values].sort(([a], [b]) => (a < b ? -1 : 1));
    return `${revision};${sorted.map(([key, value]) => `${key}=${value}`).join(";")}`;
  },
};

function keysOf({ guard, writes, response }: KvCall): string[] {
  const pairs = [...(guard === null ? [] : [guard]), ...writes, ...(response?.observed ?? [])];
  return [...new Set(pairs.map(([key]) => key))];
}

/** Splits calls into groups that share no keys. A history is linearizable if each group is. */
function partition(calls: readonly Call<KvCall>[]): Call<KvCall>[][] {
  const parents = new Map<string, string>();
  const rootOf = (key: string): string => {
    const parent = parents.get(key) ?? key;
    return parent === key ? key : rootOf(parent);
  };
  for (const { op } of calls) {
    const [first, ...others] = keysOf(op);
    for (const other of others) parents.set(rootOf(other), rootOf(first!));
  }
  const groups = new Map<string, Call<KvCall>[]>();
  for (const call of calls) {
    const [first] = keysOf(call.op);
    if (first === undefined) continue;
    const root = rootOf(first);
    groups.set(root, [...(groups.get(root) ?? []), call]);
  }
  return [...groups.values()];
}

/**
 * Drops calls without a response that cannot affect the verdict: those that write nothing, and those whose values no
 * call observed or used as a guard. Every response reports the values it found, so a value that none reports was not
 * present when any of those calls took effect. It may still have satisfied the guard of another call without a
 * response, which is why guards count.
 */
function relevantCalls(calls: readonly Call<KvCall>[]): Call<KvCall>[] {
  const named = calls.flatMap(({ op }) => [...(op.response?.observed ?? []), ...(op.guard === null ? [] : [op.guard])]);
  const seen = new Set(named.map(([key, value]) => `${key}=${value}`));
  return calls.filter(
    ({ op }) => op.response !== null || op.writes.some(([key, value]) => seen.has(`${key}=${value}`)),
  );
}

/** Checks a key-value history for linearizability. Returns the first violation in any group of keys. */
export function checkKvHistory(calls: readonly Call<KvCall>[]): Verdict<KvCall> {
  let undecided = false;
  const order: Call<KvCall>[] = [];
  for (const group of partition(calls)) {
    const verdict = checkLinearizable(kvModel, relevantCalls(group));
    if (verdict.result === "violation") return verdict;
    if (verdict.result === "undecided") undecided = true;
    else order.push(...verdict.order);
  }
  return undecided ? { result: "undecided" } : { result: "linearizable", order };
}

/** Formats a call as one line. */
export function describeCall({ begin, end, op: { guard, writes, response } }: Call<KvCall>): string {
  const pairs = (list: readonly KeyValue[]): string => list.map(([key, value]) => `${key}=${value ?? "-"}`).join();
  const when = guard === null ? "" : `if ${pairs([guard])} `;
  const outcome =
    response === null ? "?" : `${response.succeeded} saw ${pairs(response.observed)} at ${response.revision}`;
  return `[${begin.toFixed(1)}..${end.toFixed(1)}] ${when}set ${pairs(writes)}: ${outcome}`;
}
