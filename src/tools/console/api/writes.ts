/** The calls that change the cluster. Each write is conditional on the state that the user saw. */
import { keyToBytes } from "../../../client/library/keys.js";
import { OutcomeUnknownError, UnavailableError, type Transaction } from "../../../client/library/index.js";
import { prefixEnd } from "../../../platform/base/index.js";
import { CompareResult, comparison, deleteOp, kvRpc } from "../../../proto/index.js";
import type { ResponseOf, WriteResult } from "../protocol.js";
import { bytesOfSource } from "../values/source.js";
import type { Context } from "./connection.js";
import { failureOf, RequestError } from "./failure.js";
import type { Fields } from "./fields.js";

/** Applies `change` if the key is still at the revision `expected`. */
async function compareAndSwap(
  { values }: Context,
  fields: Fields,
  change: (transaction: Transaction<Uint8Array>, key: string) => Transaction<Uint8Array>,
): Promise<WriteResult> {
  const key = fields.nonEmpty("key");
  const guarded = values.atomic().check({ key, modRevision: fields.integer("expected", 0) });
  const result = await change(guarded, key).otherwise().get(key).commit();
  return { ok: result.ok, revision: result.ok ? result.revision : (result.entries[0]?.modRevision ?? 0) };
}

/** Reports the failure of a read that precedes a write. A write that times out has an unknown outcome instead. */
function rethrowUnsent(error: unknown): never {
  if (!(error instanceof UnavailableError)) throw error;
  throw new RequestError("unavailable", `The write was not sent, so nothing was changed: ${failureOf(error).message}`);
}

/** Keeps the key's lease. A change of the lease also changes the revision, so the condition covers it. */
export async function put(context: Context, fields: Fields): Promise<WriteResult> {
  const encoding = fields.choice("encoding", ["text", "crlf", "hex"]);
  const value = bytesOfSource({ encoding, content: fields.string("content") });
  if (value instanceof Error) throw new RequestError("invalid", value.message);
  const current = await context.values.get(fields.nonEmpty("key"), context.read).catch(rethrowUnsent);
  return compareAndSwap(context, fields, (transaction, key) => transaction.put(key, value, { lease: current?.lease }));
}

/** Writes an old value again. A deleted key returns with its old lease, if that still exists. */
export async function revert(context: Context, fields: Fields): Promise<WriteResult> {
  const { etcd, values, read } = context;
  const old = await values
    .get(fields.nonEmpty("key"), { ...read, revision: fields.integer("revision", 1) })
    .catch(rethrowUnsent);
  if (old === undefined) throw new RequestError("invalid", "The key did not exist at that revision.");
  const current = await values.get(old.key, read).catch(rethrowUnsent);
  let { lease } = current ?? old;
  if (current === undefined && lease !== undefined) lease = (await etcd.leases.get(lease).catch(rethrowUnsent))?.id;
  return compareAndSwap(context, fields, (transaction, key) => transaction.put(key, old.value, { lease }));
}

export function deleteKey(context: Context, fields: Fields): Promise<WriteResult> {
  return compareAndSwap(context, fields, (transaction, key) => transaction.delete(key));
}

export function rangeOf(fields: Fields): { key: Uint8Array; rangeEnd: Uint8Array } {
  const key = keyToBytes(fields.nonEmpty("prefix"));
  return { key, rangeEnd: prefixEnd(key) };
}

export async function countPrefix(context: Context, fields: Fields): Promise<ResponseOf<"countPrefix">> {
  const options = { deadline: context.deadline(), signal: context.read.signal };
  const { count, header } = await context.grpc.invoke(kvRpc.Range, { ...rangeOf(fields), countOnly: true }, options);
  return { keys: count, revision: header?.revision ?? 0 };
}

/** If no key is newer than the count's revision, then every key in the range was counted. */
export async function deletePrefix(context: Context, fields: Fields): Promise<ResponseOf<"deletePrefix">> {
  const range = rangeOf(fields);
  const targetUnion = { case: "modRevision", value: fields.integer("revision", 1) + 1 } as const;
  const compare = [{ ...comparison(range.key, targetUnion, CompareResult.LESS), ...range }];
  const request = { compare, success: [deleteOp(range)] };
  try {
    const { succeeded, responses } = await context.grpc.invoke(kvRpc.Txn, request, { deadline: context.deadline() });
    const response = responses[0]?.response;
    return { ok: succeeded, deleted: response?.case === "responseDeleteRange" ? response.value.deleted : 0 };
  } catch (error) {
    const { kind, message } = failureOf(error);
    throw kind === "unavailable" ? new OutcomeUnknownError("Unavailable", message) : error;
  }
}

export async function revision({ values, read }: Context): Promise<ResponseOf<"revision">> {
  const listing = values.keys({ signal: read.signal, end: "\x01", limit: 1 });
  await listing.toArray();
  return { revision: listing.revision };
}

export async function compact({ etcd }: Context, fields: Fields): Promise<object> {
  await etcd.maintenance.compact(fields.integer("revision", 1));
  return {};
}
