/** The calls that change the cluster. Each write is conditional on the state that the user saw. */
import { keyToBytes } from "../../../client/library/keys.js";
import { OutcomeUnknownError, UnavailableError } from "../../../client/library/index.js";
import { prefixEnd } from "../../../platform/base/index.js";
import { CompareResult, comparison, deleteOp, kvRpc } from "../../../proto/index.js";
import type { ResponseOf, WriteResult } from "../protocol.js";
import { bytesOfSource } from "../values/source.js";
import type { Context } from "./connection.js";
import { failureOf, RequestError } from "./failure.js";
import type { Fields } from "./fields.js";
import { leaseText } from "./values.js";

/** Reports the failure of a read that precedes a write. A write that times out has an unknown outcome instead. */
function rethrowUnsent(error: unknown): never {
  if (!(error instanceof UnavailableError)) throw error;
  throw new RequestError("unavailable", `The write was not sent, so nothing was changed: ${failureOf(error).message}`);
}

/**
 * Writes a value, or deletes the key if there is none, provided that the key is still at the revision `expected`. The key
 * keeps its lease, whose change would also change the revision. An absent key gets `oldLease`, if that still exists.
 */
async function compareAndSwap(
  { etcd, values, read }: Context,
  fields: Fields,
  put?: { readonly value: Uint8Array; readonly oldLease: bigint | undefined },
): Promise<WriteResult> {
  const key = fields.nonEmpty("key");
  const current = put && (await values.get(key, read).catch(rethrowUnsent));
  const needsOldLease = current === undefined && put?.oldLease !== undefined;
  const lease = needsOldLease ? (await etcd.leases.get(put.oldLease).catch(rethrowUnsent))?.id : current?.lease;
  const guarded = values.atomic().check({ key, modRevision: fields.integer("expected", 0) });
  const changed = put === undefined ? guarded.delete(key) : guarded.put(key, put.value, { lease });
  const result = await changed.otherwise().get(key).commit();
  const found = result.ok ? undefined : result.entries[0];
  const next = found === undefined ? lease : found.lease;
  return {
    ok: result.ok,
    revision: result.ok ? result.revision : (found?.modRevision ?? 0),
    lease: next === undefined ? null : leaseText(next),
  };
}

export function valueOfPut(fields: Fields): Uint8Array {
  const encoding = fields.choice("encoding", ["text", "crlf", "hex"]);
  const value = bytesOfSource({ encoding, content: fields.string("content") });
  if (value instanceof Error) throw new RequestError("invalid", value.message);
  return value;
}

export async function put(context: Context, fields: Fields): Promise<WriteResult> {
  const oldLease = fields.has("lease") ? fields.leaseId("lease") : undefined;
  return compareAndSwap(context, fields, { value: valueOfPut(fields), oldLease });
}

/** Writes an old value again. */
export async function revert(context: Context, fields: Fields): Promise<WriteResult> {
  const old = await context.values
    .get(fields.nonEmpty("key"), { ...context.read, revision: fields.integer("revision", 1) })
    .catch(rethrowUnsent);
  if (old === undefined) throw new RequestError("invalid", "The key did not exist at that revision.");
  return compareAndSwap(context, fields, { value: old.value, oldLease: old.lease });
}

export function deleteKey(context: Context, fields: Fields): Promise<WriteResult> {
  return compareAndSwap(context, fields);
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
    const { header, succeeded, responses } = await context.grpc.invoke(kvRpc.Txn, request, {
      deadline: context.deadline(),
    });
    const response = responses[0]?.response;
    const deleted = response?.case === "responseDeleteRange" ? response.value.deleted : 0;
    return { ok: succeeded, deleted, revision: header?.revision ?? 0 };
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
