/**
 * Verifies a server after a crash: reads back its data and checks that it is a history consistent with what the clients
 * observed. Every acknowledged write must be present in full at its revision. Every other revision must belong to a
 * write whose outcome was unknown, applied at most once. The hash of all records must equal that of a model that
 * applied the same writes.
 */
import assert from "node:assert/strict";
import { base64, callOn, GrpcClient, type Json, type JsonObject } from "../support/index.js";
import type { Write } from "./crash-load.js";
import type { Change, History } from "./history.js";

const text = (value: Json | undefined): string => Buffer.from(String(value ?? ""), "base64").toString();

const headerRevision = (response: JsonObject): number => Number((response["header"] as JsonObject)["revision"]);

const kvsOf = (response: JsonObject): JsonObject[] => (response["kvs"] ?? []) as JsonObject[];

interface Seen {
  readonly key: string;
  readonly value: string;
}

/** Number of reads per transaction, which is limited to 128 operations. */
const readsPerTxn = 60;

interface KeyAtRevision {
  readonly key: string;
  readonly revision: number;
}

/** Reads each key at its revision. The result is undefined for a key that did not exist then. */
const readAt = async (client: GrpcClient, reads: readonly KeyAtRevision[]): Promise<(JsonObject | undefined)[]> => {
  const found: (JsonObject | undefined)[] = [];
  for (let at = 0; at < reads.length; at += readsPerTxn) {
    const success = reads.slice(at, at + readsPerTxn).map(({ key, revision }) => ({
      request_range: { key: base64(key), revision: String(revision) },
    }));
    const { responses } = await callOn(client, "KV/Txn", { success });
    for (const response of responses as JsonObject[]) found.push(kvsOf(response["response_range"] as JsonObject)[0]);
  }
  return found;
};

/**
 * Returns which of `keys` were put and which were deleted at `revision`. The HashKV check detects changes to other
 * keys.
 */
const changesAt = async (
  client: GrpcClient,
  { history, revision, keys }: { history: History; revision: number; keys: readonly string[] },
): Promise<{ puts: Seen[]; gone: string[] }> => {
  const found = await readAt(
    client,
    keys.map((key) => ({ key, revision })),
  );
  return {
    puts: found
      .filter((kv) => kv?.["mod_revision"] === String(revision))
      .map((kv) => ({ key: text(kv!["key"]), value: text(kv!["value"]) })),
    gone: keys.filter((key, i) => found[i] === undefined && history.has(key)),
  };
};

const effectOf = (history: History, changes: readonly Change[]): { puts: Seen[]; gone: string[] } => ({
  puts: changes.filter((change) => change.kind === "put").map(({ key, value }) => ({ key, value })),
  gone: changes.filter(({ kind, key }) => kind === "delete" && history.has(key)).map(({ key }) => key),
});

const isSame = (a: { puts: Seen[]; gone: string[] }, b: { puts: Seen[]; gone: string[] }): boolean => {
  const sorted = ({ puts, gone }: { puts: Seen[]; gone: string[] }): string =>
    JSON.stringify([puts.map(({ key, value }) => [key, value]).toSorted(), gone.toSorted()]);
  return sorted(a) === sorted(b);
};

/**
 * Finds the write with an unknown outcome that created `revision`, and removes it from `unknown` so that it matches
 * only once.
 */
const resolveUnknown = async (
  client: GrpcClient,
  history: History,
  revision: number,
  unknown: Set<Write>,
): Promise<Write> => {
  const keys = [...new Set([...unknown].flatMap(({ changes }) => changes.map(({ key }) => key)))];
  const seen = await changesAt(client, { history, revision, keys });
  for (const write of unknown) {
    if (!isSame(seen, effectOf(history, write.changes))) continue;
    unknown.delete(write);
    return write;
  }
  throw new Error(
    `revision ${revision} was created by no known write, by a partial write or by one applied twice: ${JSON.stringify(seen)}`,
  );
};

interface Expected extends KeyAtRevision {
  readonly value: string;
}

/** Reads each acknowledged put back at its own revision. */
const checkReads = async (client: GrpcClient, expected: readonly Expected[]): Promise<void> => {
  for (const [i, kv] of (await readAt(client, expected)).entries()) {
    const { key, value, revision } = expected[i]!;
    assert.ok(kv !== undefined, `${key} is missing at revision ${revision}: an acknowledged write is lost`);
    assert.equal(text(kv["value"]), value, `${key} at revision ${revision}`);
    assert.equal(kv["mod_revision"], String(revision), `${key} at revision ${revision}`);
  }
};

/** Statistics of one check. */
interface CheckResult {
  readonly acknowledged: number;
  readonly revisions: number;
  /** Numbers of unacknowledged writes that were applied, and that were not. */
  readonly keptUnknown: number;
  readonly lostUnknown: number;
}

const byRevision = (writes: readonly Write[]): Map<number, Write> => {
  const acknowledged = new Map<number, Write>();
  for (const write of writes) {
    if (write.revision === null || write.wasEmpty) continue;
    const twice = acknowledged.get(write.revision);
    assert.equal(twice, undefined, `revision ${write.revision} was given to ${write.id} and ${twice?.id}`);
    assert.ok(write.revision > write.after, `${write.id} got ${write.revision}, after ${write.after} was acknowledged`);
    acknowledged.set(write.revision, write);
  }
  return acknowledged;
};

/** Checks the server against the writes of one round, and updates `history` to the server's revision. */
export const checkRound = async (port: number, writes: readonly Write[], history: History): Promise<CheckResult> => {
  const client = new GrpcClient(port);
  try {
    const acknowledged = byRevision(writes);
    const unknown = new Set(writes.filter(({ revision }) => revision === null));
    const unknownBefore = unknown.size;
    // Even a serializable read must see every write acknowledged before the kill, because the server accepts requests
    // only after it has replayed its WAL.
    const current = headerRevision(await callOn(client, "KV/Range", { key: base64("x"), serializable: true }));
    const newest = Math.max(history.revision, ...acknowledged.keys());
    assert.ok(current >= newest, `the store is at ${current}, but ${newest} was acknowledged`);
    const from = history.revision;
    const expected: Expected[] = [];
    for (let revision = from + 1; revision <= current; revision++) {
      const write = acknowledged.get(revision) ?? (await resolveUnknown(client, history, revision, unknown));
      assert.ok(history.apply(write.changes), `${write.id} changes nothing at revision ${revision}`);
      assert.equal(history.revision, revision);
      for (const change of write.changes) if (change.kind === "put") expected.push({ ...change, revision });
    }
    await checkReads(client, expected);
    const hash = await callOn(client, "Maintenance/HashKV", { revision: String(current) });
    assert.equal(hash["hash"], history.hash, `HashKV at revision ${current}`);
    return {
      acknowledged: acknowledged.size,
      revisions: current - from,
      keptUnknown: unknownBefore - unknown.size,
      lostUnknown: unknown.size,
    };
  } finally {
    client.close();
  }
};
