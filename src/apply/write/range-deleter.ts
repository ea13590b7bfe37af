/**
 * Deletes a range within an open write transaction, in time slices, and writes its DeleteRangeResponse. Between slices
 * the store may be read at its current revision, which does not advance until the transaction ends. It must not be
 * written.
 *
 *   start → step until true → write, if a call waits for the response
 */
import { type DeleteRangeFields, writeVarint } from "../../proto/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import { RangePlan } from "../read/range-plan.js";
import type { ResponseWriter } from "../read/response-writer.js";
import type { Slice } from "../requests/slice.js";

const previousTag = 0x1a;
const deletedTag = 0x10;

/**
 * Minimum number of keys counted as visited for one `deleteNext` call, which may skip keys that are already deleted
 * even if it deletes none.
 */
const keysSkippedMax = 16;

export class RangeDeleter {
  deleted = 0;
  readonly #store: MvccStore;
  readonly #writer: ResponseWriter;
  readonly #plan = new RangePlan();
  #hasPrevious = false;

  constructor(store: MvccStore, writer: ResponseWriter) {
    this.#store = store;
    this.#writer = writer;
  }

  /** Starts a deletion. `responds` says whether a call waits for its response. */
  start(fields: DeleteRangeFields, responds: boolean): void {
    const { bytes, keyStart, keyEnd, endStart, endEnd } = fields;
    this.deleted = 0;
    this.#hasPrevious = responds && fields.prevKv;
    if (this.#hasPrevious) this.#writer.find(this.#plan.forKeys(fields, this.#store.visibleRevision, previousTag));
    this.#store.beginDeleteRange(bytes, keyStart, keyEnd, endStart, endEnd);
  }

  /** Stops finding the previous values, because there will be no response. */
  dropResponse(): void {
    this.#hasPrevious = false;
  }

  /** Continues for the rest of a time slice. Returns true when the whole range is deleted. */
  step(slice: Slice): boolean {
    if (this.#hasPrevious && !this.#writer.step(slice)) return false;
    do {
      const deleted = this.#store.deleteNext(Math.max(1, slice.keys));
      if (deleted === -1) return true;
      this.deleted += deleted;
      slice.keys -= Math.max(deleted, keysSkippedMax);
    } while (!slice.isUsedUp);
    return false;
  }

  /** Writes the response, without its header, at offset `at`. Returns its end. */
  write(at: number, slice: Slice): number {
    const { batch, response } = this.#writer;
    response.keys += this.deleted;
    if (this.deleted > 0) {
      batch.ensure(at + 10);
      batch.bytes[at++] = deletedTag;
      at = writeVarint(this.deleted, batch.bytes, at);
    }
    return this.#hasPrevious ? this.#writer.write(at, slice) : at;
  }
}
