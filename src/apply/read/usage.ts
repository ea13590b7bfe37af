/** Serves Usage.List (an etcd-ts extension) from the key index, within the ranges that the caller may read. */
import { isOpenEnd, prefixEnd } from "../../platform/base/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import { decodeUsageRequest, encodeUsageResponse } from "../../proto/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { Authorizer } from "../requests/authorizer.js";

interface UsageSources {
  readonly clusterId: bigint;
  readonly localId: bigint;
  readonly store: MvccStore;
  /** Its caller must already be set. */
  readonly authorizer: Authorizer;
  readonly replies: ReplyBatchWriter;
}

/** Responds to a call whose UsageRequest is `message`. */
export function respondWithUsage(
  { clusterId, localId, store, authorizer, replies }: UsageSources,
  { callId, raftTerm }: { readonly callId: number; readonly raftTerm: number },
  message: Uint8Array,
): void {
  const request = decodeUsageRequest(message);
  const end = prefixEnd(request.prefix);
  // No key is empty, so a permission that starts at "\0" covers the empty prefix.
  const start = request.prefix.length === 0 ? Uint8Array.of(0) : request.prefix;
  const readable = authorizer.readableParts({ start, end: isOpenEnd(end) ? null : end });
  if ("rejection" in readable) return replies.status(callId, readable.rejection.code, readable.rejection.message);
  const { next, ...page } = store.childrenOf(request, readable.parts);
  const header = { clusterId, memberId: localId, revision: store.currentRevision, raftTerm };
  const response = { header, ...page, next: next ?? undefined, isRestricted: !readable.isWhole };
  replies.message(callId, ReplyKind.MessageAndEnd, encodeUsageResponse(response));
}
