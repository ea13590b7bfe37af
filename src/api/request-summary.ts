/**
 * The summary of a completed unary call that is used for logging: a prefix of its request and a few fields of its
 * response.
 */
import type { CallBatchReader } from "../platform/native/index.js";
import { decodeResponseHeader, WireReader } from "../proto/index.js";

/** Offset of the request in the message of a Slow record. */
const requestOffset = 64;

/** Summary of a KV response. Fields are identified by number, so that one scan works for every response type. */
interface ResponseSummary {
  /** Value of field 2 if it is a varint: a DeleteRange's `deleted` or a Txn's `succeeded`. */
  readonly field2: number;
  /** Value of field 4 if it is a varint: a Range's `count`. */
  readonly field4: number;
  /** Number of occurrences of field 2 as a message: a Range's key-value pairs. */
  readonly messages2: number;
  /** Number of occurrences of field 3 as a message: a Txn's responses. */
  readonly messages3: number;
  /** The header's revision. */
  readonly revision: number;
}

/** Statistics of a completed unary call. */
export interface RequestStats {
  readonly milliseconds: number;
  /** The client's address as "ip:port", or "gateway". */
  readonly remote: string;
  /** Path of the method. */
  readonly path: string;
  readonly requestBytes: number;
  /** Size of the response, or 0 if the call failed. */
  readonly responseBytes: number;
  readonly response: ResponseSummary;
  /** The encoded request, possibly truncated. */
  readonly request: Uint8Array;
}

/** Parses a Slow record from the edge. `code` is the gRPC status code. */
export function readSlowRecord(
  record: CallBatchReader,
): Omit<RequestStats, "remote" | "path"> & { readonly code: number } {
  const { bytes, messageStart, messageEnd } = record;
  const view = new DataView(bytes.buffer, bytes.byteOffset + messageStart, requestOffset);
  const int64At = (index: number): number => Number(view.getBigInt64(16 + 8 * index, true));
  return {
    milliseconds: Number(view.getBigUint64(0, true)) / 1000,
    requestBytes: view.getUint32(8, true),
    responseBytes: view.getUint32(12, true),
    response: {
      field2: int64At(0),
      field4: int64At(1),
      messages2: int64At(2),
      messages3: int64At(3),
      revision: int64At(4),
    },
    code: int64At(5),
    request: bytes.subarray(messageStart + requestOffset, messageEnd),
  };
}

/** Summarizes a response that this server has encoded. */
export function summarizeResponse(response: Uint8Array): ResponseSummary {
  const summary = { field2: 0, field4: 0, messages2: 0, messages3: 0, revision: 0 };
  const reader = new WireReader(response, 0);
  const end = response.length;
  while (reader.at < end) {
    const tag = reader.tag(end);
    if (tag === 0x10) summary.field2 = reader.int64Number(end);
    else if (tag === 0x20) summary.field4 = reader.int64Number(end);
    else if (tag === 0x0a) summary.revision = decodeResponseHeader(response, ...spanOf(reader, end)).revision;
    else {
      if (tag === 0x12) summary.messages2++;
      if (tag === 0x1a) summary.messages3++;
      reader.skip(tag, end);
    }
  }
  return summary;
}

function spanOf(reader: WireReader, end: number): [number, number] {
  const stop = reader.span(end);
  return [reader.spanStart, stop];
}
