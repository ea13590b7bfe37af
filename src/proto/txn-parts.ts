/** Builders for the comparisons and operations of a Txn request, and readers for its response. */
import { CompareResult, CompareTarget } from "./gen/index.js";
import type { CompareInit, DeleteRangeRequestInit, PutRequestInit, RangeRequestInit } from "./gen/index.js";
import type { RangeResponse, RequestOpInit, TxnResponse } from "./gen/index.js";

export type Operand = NonNullable<CompareInit["targetUnion"]>;

const targets = {
  version: CompareTarget.VERSION,
  createRevision: CompareTarget.CREATE,
  modRevision: CompareTarget.MOD,
  value: CompareTarget.VALUE,
  lease: CompareTarget.LEASE,
} as const;

export function comparison(key: Uint8Array, targetUnion: Operand, result: number = CompareResult.EQUAL): CompareInit {
  return { key, target: targets[targetUnion.case], targetUnion, result };
}

/** Holds if the key was created at this revision. With 0, holds if it is absent. */
export const createdAt = (key: Uint8Array, value: number): CompareInit =>
  comparison(key, { case: "createRevision", value });

export const modifiedAt = (key: Uint8Array, value: number): CompareInit =>
  comparison(key, { case: "modRevision", value });

export const putOp = (value: PutRequestInit): RequestOpInit => ({ request: { case: "requestPut", value } });

export const deleteOp = (value: DeleteRangeRequestInit): RequestOpInit => ({
  request: { case: "requestDeleteRange", value },
});

export const rangeOp = (value: RangeRequestInit): RequestOpInit => ({ request: { case: "requestRange", value } });

/** Returns the results of the range operations, in order. */
export function rangesOf({ responses }: TxnResponse): RangeResponse[] {
  return responses.flatMap(({ response }) => (response?.case === "responseRange" ? [response.value] : []));
}
