/**
 * Generates random KV requests as plain messages. Most are valid, but every option and every validation error occurs.
 * `current` is the store's revision, which keeps the generated past and future revisions close to it.
 */
import { base64, isJsonList, isJsonObject, type Json, type JsonObject, type Prng } from "../support/index.js";
import {
  bulkKey,
  someInterval,
  someKey,
  someLease,
  someLimit,
  someOperand,
  someRevision,
  someValue,
  withOptions,
} from "./random-fields.js";

const openEnd = base64(Buffer.of(0));

/** Inputs from which random requests are generated. */
export interface Context {
  readonly prng: Prng;
  readonly current: number;
}

const someFilter = ({ prng, current }: Context): JsonObject => {
  const name = prng.pick(["min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"]);
  return { [name]: someOperand(prng, current) };
};

const sortOrder = (prng: Prng): number => (prng.oneIn(60) ? prng.pick([3, -1, 99]) : prng.below(3));
const sortTarget = (prng: Prng): number => (prng.oneIn(60) ? prng.pick([5, -1, 99]) : prng.below(5));

/** Returns a random RangeRequest. */
export const someRange = (context: Context): JsonObject => {
  const { prng, current } = context;
  const base: JsonObject = prng.oneIn(80) ? { range_end: someKey(prng) } : { ...someInterval(prng) };
  const range = withOptions(base, [
    [prng.oneIn(3), () => ({ limit: someLimit(prng) })],
    [prng.oneIn(4), () => ({ revision: someRevision(prng, current) })],
    [prng.oneIn(3), () => ({ sort_order: sortOrder(prng) })],
    [prng.oneIn(3), () => ({ sort_target: sortTarget(prng) })],
    [prng.oneIn(3), () => ({ serializable: true })],
    [prng.oneIn(6), () => ({ keys_only: true })],
    [prng.oneIn(8), () => ({ count_only: true })],
    [prng.oneIn(5), () => someFilter(context)],
    [prng.oneIn(8), () => someFilter(context)],
  ]);
  // With a sort target but no sort order, only etcd applies the limit before it sorts.
  return range["limit"] && range["sort_target"] && !range["sort_order"] ? { ...range, sort_order: 1 } : range;
};

/** Returns a random PutRequest for `key`, which defaults to a random key. */
export const somePut = ({ prng }: Context, key = someKey(prng)): JsonObject => {
  const keepsValue = prng.oneIn(12);
  const value = keepsValue && !prng.oneIn(6) ? "" : someValue(prng);
  const base: JsonObject = value === "" ? { key } : { key, value };
  return withOptions(base, [
    [keepsValue, () => ({ ignore_value: true })],
    [prng.oneIn(4), () => ({ prev_kv: true })],
    [prng.oneIn(14), () => ({ ignore_lease: true })],
    [prng.oneIn(6), () => ({ lease: someLease(prng) })],
    [prng.oneIn(80), () => ({ key: "" })],
  ]);
};

/** Returns a random DeleteRangeRequest. Open-ended deletes are rare, or the store would never grow. */
export const someDelete = ({ prng }: Context): JsonObject => {
  const interval = someInterval(prng);
  const isWide = interval.range_end === base64(Buffer.of(0)) && !prng.oneIn(10);
  const base: JsonObject = isWide ? { key: interval.key } : { ...interval };
  return withOptions(base, [
    [prng.oneIn(3), () => ({ prev_kv: true })],
    [prng.oneIn(80), () => ({ key: "" })],
  ]);
};

const targetNames = ["version", "create_revision", "mod_revision", "value", "lease"] as const;

const someTargetUnion = ({ prng, current }: Context, name: (typeof targetNames)[number]): JsonObject => {
  if (name === "value") return { value: someValue(prng) };
  if (name === "lease") return { lease: prng.oneIn(3) ? someLease(prng) : "0" };
  return { [name]: someOperand(prng, current) };
};

const someCompare = (context: Context): JsonObject => {
  const { prng } = context;
  const target = prng.below(targetNames.length);
  const unionOf = prng.oneIn(15) ? prng.pick(targetNames) : (targetNames[target] ?? "version");
  const { key, range_end } = someInterval(prng);
  return withOptions({ key, target, result: prng.below(4) }, [
    [!prng.oneIn(15), () => someTargetUnion(context, unionOf)],
    [range_end !== undefined && prng.oneIn(2), () => ({ range_end: range_end ?? "" })],
    [prng.oneIn(60), () => ({ result: prng.pick([4, -1, 77]) })],
    [prng.oneIn(60), () => ({ target: prng.pick([5, -1, 77]) })],
    [prng.oneIn(100), () => ({ key: "" })],
  ]);
};

const times = <T>(count: number, make: () => T): T[] => Array.from({ length: count }, make);

const someCount = (prng: Prng): number =>
  prng.oneIn(150) ? prng.between(126, 130) : prng.pick([0, 1, 1, 1, 2, 2, 3, 5]);

/** Returns a key that, in most cases, no put in this branch has used yet. A txn may put each key only once. */
const freshKey = (prng: Prng, used: Set<string>): string => {
  let key = someKey(prng);
  for (let tries = 0; used.has(key) && tries < 8 && !prng.oneIn(12); tries++) key = someKey(prng);
  used.add(key);
  return key;
};

const someTxnOp = (context: Context, depth: number, used: Set<string>): JsonObject => {
  const { prng } = context;
  if (prng.oneIn(150)) return {};
  switch (prng.weighted({ range: 40, put: 38, delete: 14, txn: depth > 0 ? 8 : 0 })) {
    case "range":
      return { request_range: someTxnRange(context) };
    case "put":
      return { request_put: somePut(context, freshKey(prng, used)) };
    case "delete":
      return { request_delete_range: someDelete(context) };
    case "txn":
      return { request_txn: someTxnBody(context, depth - 1, used) };
  }
};

/**
 * Returns a range for use inside a txn. It rarely sets a revision, because invalid revisions would get nearly every txn
 * rejected.
 */
const someTxnRange = (context: Context): JsonObject => {
  const { revision, ...rest } = someRange(context) as { revision?: Json } & JsonObject;
  return revision === undefined || !context.prng.oneIn(3) ? rest : { ...rest, revision };
};

const someBranch = (context: Context, depth: number, used: Set<string>): JsonObject[] =>
  times(someCount(context.prng), () => someTxnOp(context, depth, used));

const someTxnBody = (context: Context, depth: number, used: Set<string>): JsonObject => {
  const isReadonly = context.prng.oneIn(6);
  const branch = (): JsonObject[] =>
    isReadonly
      ? times(someCount(context.prng), () => ({ request_range: someTxnRange(context) }))
      : someBranch(context, depth, new Set(used));
  const compare = times(context.prng.pick([0, 1, 1, 2, 3]), () => someCompare(context));
  const [success, failure] = [branch(), branch()];
  return {
    ...(compare.length === 0 ? {} : { compare }),
    ...(success.length === 0 ? {} : { success }),
    ...(failure.length === 0 ? {} : { failure }),
  };
};

/**
 * Returns a txn with many puts, so that ranges and the key lists of leases grow long enough to be read in several
 * slices.
 */
export const bulkTxn = ({ prng }: Context, operationsMax: number): JsonObject => {
  const from = prng.below(3000);
  const value = someValue(prng);
  const base = { value, ...(prng.oneIn(4) ? { lease: someLease(prng) } : {}) };
  // Keep the JSON below the 8 MiB that the gateway inspects. For a longer body, etcd-ts reports a different length than
  // etcd.
  const count = Math.min(prng.between(operationsMax >> 1, operationsMax), Math.floor(7_000_000 / (value.length + 100)));
  return { success: times(count, () => ({})).map((_op, i) => ({ request_put: { key: bulkKey(from + i), ...base } })) };
};

/** Returns whether a txn contains an open-ended delete. etcd's duplicate key check overlooks those. */
const hasOpenDelete = (value: Json): boolean => {
  if (isJsonList(value)) return value.some(hasOpenDelete);
  if (!isJsonObject(value)) return false;
  const removal = value["request_delete_range"];
  if (isJsonObject(removal)) return removal["range_end"] === openEnd;
  return Object.values(value).some(hasOpenDelete);
};

const withoutIgnore = (value: Json): Json => {
  if (isJsonList(value)) return value.map(withoutIgnore);
  if (!isJsonObject(value)) return value;
  const kept = Object.entries(value).filter(([name]) => !name.startsWith("ignore_"));
  return Object.fromEntries(kept.map(([name, field]) => [name, withoutIgnore(field)]));
};

/**
 * Returns a random TxnRequest, nested up to three levels deep. It never contains a put that keeps the value or lease of
 * a key that the same txn has deleted. That makes etcd panic, because its checks use the state before the txn.
 */
export const someTxn = (context: Context): JsonObject => {
  const txn = someTxnBody(context, context.prng.pick([0, 1, 2, 3]), new Set());
  return hasOpenDelete(txn) ? (withoutIgnore(txn) as JsonObject) : txn;
};
