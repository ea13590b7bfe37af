/** Fetches records from a `MemoryBackend`. It reads each record when it is listed, and completes when it is told to. */
import { copyOf } from "../../platform/base/index.js";
import { ReplyBatchWriter, ReplyKind, type FieldOrder, type PartCode } from "../../platform/native/index.js";
import { emptyRecordView, type Backend } from "./backend.js";
import { readIndexed } from "./indexed-record.js";
import type { FetchedRecords, FetcherOptions, RecordFetcher } from "./record-fetcher.js";

interface Source extends Pick<Backend, "readRecord"> {
  /** Runs the completion of a fetch, now or later. */
  readonly completeFetch: (complete: () => void) => void;
}

interface Prefix {
  readonly tag: number;
  readonly bytes: Uint8Array;
}

interface Item {
  readonly bytes: Uint8Array;
  readonly isRecord: boolean;
  readonly prefix: Prefix | null;
}

export class MemoryFetcher implements RecordFetcher {
  readonly send: FetcherOptions["send"];
  readonly #source: Source;
  readonly #view = emptyRecordView();
  readonly #writer = new ReplyBatchWriter();
  readonly #items: Item[] = [];
  #prefix: Prefix | null = null;

  constructor(source: Source, { send }: FetcherOptions) {
    this.#source = source;
    this.send = send;
  }

  isOnDisk(): boolean {
    return true;
  }

  addRecord(main: number, sub: number): number {
    const view = this.#view;
    readIndexed(this.#source, main, sub, view);
    this.addCopy(view.bytes, view.start, view.end);
    return 0;
  }

  addCopy(bytes: Uint8Array, start: number, end: number): void {
    this.#items.push({ bytes: copyOf(bytes, start, end), isRecord: true, prefix: this.#prefix });
    this.#prefix = null;
  }

  addFields(bytes: Uint8Array, start: number, end: number): void {
    this.#items.push({ bytes: copyOf(bytes, start, end), isRecord: false, prefix: null });
  }

  addPrefix(tag: number, bytes: Uint8Array, start: number, end: number): void {
    this.#prefix = { tag, bytes: copyOf(bytes, start, end) };
  }

  fetch(tag: number, done: (records: FetchedRecords) => void): void {
    const bytes = encode(this.#items.splice(0), tag);
    const send = (callId: number, code: PartCode): void => {
      this.#writer.part(callId, bytes, code);
      this.#flush();
    };
    this.#source.completeFetch(() => done({ length: bytes.length, send, release: () => {} }));
  }

  respond(callIds: Uint32Array, tag: number, done: (hasWaited: boolean) => void): void {
    const items = this.#items;
    const responses = [...callIds].map((callId) => {
      const last = items.findIndex(({ isRecord }, i) => i > 0 && !isRecord);
      return { callId, message: encode(items.splice(0, last + 1), tag) };
    });
    this.#source.completeFetch(() => {
      for (const { callId, message } of responses) this.#writer.message(callId, ReplyKind.MessageAndEnd, message);
      this.#flush();
      done(false);
    });
  }

  rank({ field, isDescending, count }: FieldOrder, done: (positions: readonly number[]) => void): void {
    const fields = this.#items.splice(0).map(({ bytes }) => contentOf(bytes, field));
    const ranked = [...fields.keys()].sort((a, b) => (isDescending ? -1 : 1) * Buffer.compare(fields[a]!, fields[b]!));
    this.#source.completeFetch(() => done(ranked.slice(0, count).sort((a, b) => a - b)));
  }

  #flush(): void {
    this.send(this.#writer.bytes, this.#writer.length);
    this.#writer.clear();
  }
}

function encode(items: readonly Item[], tag: number): Uint8Array {
  return Buffer.concat(
    items.map(({ bytes, isRecord, prefix }) => {
      if (!isRecord) return bytes;
      return prefix === null ? field(tag, bytes) : field(prefix.tag, Buffer.concat([prefix.bytes, field(tag, bytes)]));
    }),
  );
}

function field(tag: number, content: Uint8Array): Uint8Array {
  const head = [tag];
  let length = content.length;
  for (; length >= 0x80; length >>>= 7) head.push((length & 0x7f) | 0x80);
  return Buffer.concat([Uint8Array.of(...head, length), content]);
}

/** Returns the content of a length-delimited field. A record's other fields are varints, and all tags have one byte. */
function contentOf(record: Uint8Array, tag: number): Uint8Array {
  for (let at = 0; at < record.length;) {
    const found = record[at++]!;
    let [value, scale] = [0, 1];
    for (; record[at]! >= 0x80; scale *= 0x80) value += (record[at++]! & 0x7f) * scale;
    value += record[at++]! * scale;
    if (found === tag) return record.subarray(at, at + value);
    if ((found & 7) !== 0) at += value;
  }
  return new Uint8Array(0);
}
