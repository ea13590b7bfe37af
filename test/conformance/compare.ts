/**
 * Compares the two outcomes of one operation. Everything must be equal except the order of ties in a sorted range: Go's
 * sort is unstable, so keys with an equal sort key are compared as a set.
 */
import {
  hangMs,
  decodeMessage,
  isJsonList,
  isJsonObject,
  rpcTypes,
  type Json,
  type JsonObject,
} from "../support/index.js";
import type { Outcome, RequestOperation } from "./operation.js";

/** One difference: the path of the field, etcd's value, and the other server's value. */
export interface Difference {
  readonly path: string;
  readonly etcd: Json;
  readonly ours: Json;
}

const differencesMax = 8;
const absent = "(absent)";

const diff = (path: string, etcd: Json | undefined, ours: Json | undefined, into: Difference[]): void => {
  if (into.length >= differencesMax) return;
  if (isJsonList(etcd) && isJsonList(ours)) {
    if (etcd.length !== ours.length) into.push({ path: `${path}.length`, etcd: etcd.length, ours: ours.length });
    for (let i = 0; i < Math.min(etcd.length, ours.length); i++) diff(`${path}[${i}]`, etcd[i], ours[i], into);
    return;
  }
  if (isJsonObject(etcd) && isJsonObject(ours)) {
    for (const name of new Set([...Object.keys(etcd), ...Object.keys(ours)])) {
      diff(path === "" ? name : `${path}.${name}`, etcd[name], ours[name], into);
    }
    return;
  }
  if (etcd !== ours) into.push({ path, etcd: etcd ?? absent, ours: ours ?? absent });
};

const asList = (value: Json | undefined): readonly Json[] => (isJsonList(value) ? value : []);

const enumNumber = (value: Json | undefined): number => (typeof value === "number" ? value : 0);

const sortFields = ["key", "version", "create_revision", "mod_revision", "value"] as const;

/** The field a range was sorted by, or null when its order is fixed (by key). */
const sortField = (request: JsonObject): (typeof sortFields)[number] | null => {
  const target = enumNumber(request["sort_target"]);
  return target === 0 ? null : (sortFields[target] ?? null);
};

const compareText = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

/**
 * Puts each group of ties in a range response into a canonical order. In a response truncated by a limit, the last
 * group may contain any of the tied keys, so only its size is kept. With `keys_only`, a sort by value leaves no way to
 * identify the groups, so all keys are treated as one group.
 */
const withoutTieOrder = (request: JsonObject, response: JsonObject): JsonObject => {
  const field = sortField(request);
  const kvs = asList(response["kvs"]).filter(isJsonObject);
  if (field === null) return response;
  const isTruncated = response["more"] === true;
  if (field === "value" && request["keys_only"] === true) {
    const texts = kvs.map((kv) => JSON.stringify(kv)).toSorted(compareText);
    return { ...response, kvs: isTruncated ? kvs.length : texts };
  }
  // A Map preserves insertion order, so a misplaced group is still detected.
  const groups = new Map<string, string[]>();
  for (const kv of kvs) {
    const value = String(kv[field] ?? "");
    const members = groups.get(value);
    if (members === undefined) groups.set(value, [JSON.stringify(kv)]);
    else members.push(JSON.stringify(kv));
  }
  const lastValue = String(kvs.at(-1)?.[field] ?? "");
  const normalized = [...groups].map(([value, members]) => ({
    value,
    members: isTruncated && value === lastValue ? members.length : members.toSorted(compareText),
  }));
  return { ...response, kvs: normalized };
};

const normalizeTxn = (request: JsonObject, response: JsonObject): JsonObject => {
  const ops = asList(response["succeeded"] === true ? request["success"] : request["failure"]);
  const responses = asList(response["responses"]).map((item, i) => {
    const op = ops[i];
    if (!isJsonObject(op) || !isJsonObject(item)) return item;
    if (isJsonObject(op["request_range"]) && isJsonObject(item["response_range"])) {
      return { ...item, response_range: withoutTieOrder(op["request_range"], item["response_range"]) };
    }
    if (isJsonObject(op["request_txn"]) && isJsonObject(item["response_txn"])) {
      return { ...item, response_txn: normalizeTxn(op["request_txn"], item["response_txn"]) };
    }
    return item;
  });
  return response["responses"] === undefined ? response : { ...response, responses };
};

const textWithoutRevision = (response: JsonObject): string =>
  JSON.stringify(response, (name, value: unknown) => (name === "revision" ? undefined : value));

/**
 * Merges consecutive responses that replay history into one list of events, because the servers split them differently.
 * etcd splits after 1,000 revisions. etcd-ts also splits at 256 KiB, which bounds what it buffers for a reader, and
 * such small responses need no fragmentation. Only the last header's revision counts, because etcd-ts lowers the others
 * to what it has sent. watch.test.ts compares the exact responses for short histories and for live changes.
 */
const joinHistory = (responses: readonly Json[]): Json => {
  const joined: JsonObject[] = [];
  for (const response of responses.filter(isJsonObject)) {
    const { events, fragment, ...rest } = response;
    const before = joined.at(-1);
    if (before !== undefined && isJsonList(events) && isJsonList(before["events"])) {
      const { events: previousEvents, fragment: _, ...others } = before;
      if (textWithoutRevision(others) === textWithoutRevision(rest)) {
        const fragmentField = fragment === undefined ? {} : { fragment };
        joined[joined.length - 1] = { ...rest, ...fragmentField, events: [...previousEvents, ...events] };
        continue;
      }
    }
    joined.push(response);
  }
  return joined;
};

/** Normalizes the responses of one watch, or of several watches keyed by watch ID. */
const normalizeWatch = (body: Json): Json =>
  isJsonObject(body)
    ? Object.fromEntries(Object.entries(body).map(([watch, responses]) => [watch, normalizeWatch(responses)]))
    : joinHistory(asList(body));

const normalizeBody = (rpc: string, request: JsonObject, body: Json): Json => {
  if (rpc === "etcdserverpb.Watch/Watch") return normalizeWatch(body);
  if (isJsonList(body)) return body.map((message) => normalizeBody(rpc, request, message));
  if (!isJsonObject(body)) return body;
  if (rpc === "etcdserverpb.KV/Range") return withoutTieOrder(request, body);
  return rpc === "etcdserverpb.KV/Txn" ? normalizeTxn(request, body) : body;
};

/** Returns the decoded request of a raw operation, or an empty object if it cannot be decoded. */
const rawRequest = (rpc: string, body: string): JsonObject => {
  const [service = "", method = ""] = rpc.split("/");
  try {
    return decodeMessage(rpcTypes(service, method).request, Buffer.from(body, "base64").subarray(5)).plain;
  } catch {
    return {};
  }
};

const requestOf = (operation: RequestOperation): JsonObject => {
  switch (operation.kind) {
    case "http":
    case "live":
      return {};
    case "raw":
      return operation.rpc === undefined ? {} : rawRequest(operation.rpc, operation.body);
    default:
      return operation.request;
  }
};

const normalize = (operation: RequestOperation, outcome: Outcome): JsonObject => {
  const rpc = operation.kind === "http" ? "" : (operation.rpc ?? "");
  return {
    status: outcome.status,
    message: outcome.message,
    httpStatus: outcome.httpStatus,
    headers: outcome.headers,
    body: normalizeBody(rpc, requestOf(operation), outcome.body),
  };
};

/** Maximum difference in a lease's remaining TTL, in seconds. The two servers take different times to start. */
const ttlToleranceSeconds = hangMs / 1000;

/**
 * Replaces the TTL in our response with etcd's if it is within the tolerance. A TTL of -1 means that the lease does not
 * exist, and must match exactly.
 */
const withNearTtl = (etcd: Json, ours: Json): Json => {
  if (isJsonList(etcd) && isJsonList(ours)) return ours.map((message, i) => withNearTtl(etcd[i] ?? null, message));
  if (!isJsonObject(etcd) || !isJsonObject(ours) || etcd["TTL"] === undefined) return ours;
  const [left, ourLeft] = [Number(etcd["TTL"]), Number(ours["TTL"])];
  const isNear = left >= 0 && ourLeft >= 0 && Math.abs(left - ourLeft) <= ttlToleranceSeconds;
  return isNear ? { ...ours, TTL: etcd["TTL"] } : ours;
};

const isTimeToLive = (operation: RequestOperation): boolean =>
  operation.kind !== "http" && operation.rpc === "etcdserverpb.Lease/LeaseTimeToLive";

/** Returns the differences between etcd's outcome and ours. The list is empty if they agree. */
export const compareOutcomes = (operation: RequestOperation, etcd: Outcome, ours: Outcome): Difference[] => {
  const differences: Difference[] = [];
  // If etcd's own encoding is not canonical (the message contains a map), ours need not be either.
  if (etcd.canonical && !ours.canonical) differences.push({ path: "(order of the fields)", etcd: true, ours: false });
  const comparable = isTimeToLive(operation) ? { ...ours, body: withNearTtl(etcd.body, ours.body) } : ours;
  diff("", normalize(operation, etcd), normalize(operation, comparable), differences);
  return differences;
};
