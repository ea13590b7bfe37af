/** What is known of a unary call when it is answered: its request's beginning, and what the log says of the answer. */
import type { CallBatchReader } from "../platform/native/index.js";
import { decodeResponseHeader, WireReader } from "../proto/index.js";

/** Where the request begins in a Slow record's message. */
const requestOffset = 64;

/** What an answer of KV says, found by the numbers of its fields. */
interface ResponseSummary {
  /** Field 2 where it is a varint: `deleted`, or whether a Txn succeeded. */
  readonly field2: number;
  /** Field 4 where it is a varint: a Range's count. */
  readonly field4: number;
  /** How often field 2 is there as a message: a Range's pairs. */
  readonly messages2: number;
  /** How often field 3 is there as a message: a Txn's responses. */
  readonly messages3: number;
  /** The header's revision. */
  readonly revision: number;
}

/** A unary call that is answered. */
export interface RequestStats {
  readonly milliseconds: number;
  /** Who made it: "ip:port", or "gateway". */
  readonly remote: string;
  /** Path of the method. */
  readonly path: string;
  readonly requestBytes: number;
  /** 0: it ended with an error. */
  readonly responseBytes: number;
  readonly response: ResponseSummary;
  /** The request, or its beginning. */
  readonly request: Uint8Array;
}

/** What the edge's Slow record says; `code` is gRPC's status. */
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

/** The facts of one of our own answers. */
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
