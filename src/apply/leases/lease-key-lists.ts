/**
 * Lists the keys of a lease, for a LeaseTimeToLive call on a large lease or for a peer's request. The keys are read in
 * slices and sent in parts, one call at a time.
 *
 * Keys may be attached and detached during the listing. A key that stays attached is listed exactly once.
 */
import { copyOf } from "../../platform/base/index.js";
import type { KeyWalk, LeaseTable } from "../../state/lease/index.js";
import { ReplyBatchWriter, ReplyKind } from "../../platform/native/index.js";
import type { FromApply } from "../messages/control.js";
import { writeDelimited } from "../requests/response.js";
import { responseBytesMax, tooLargeError } from "../requests/errors.js";

/** Maximum keys and bytes listed per time slice: about 1 ms of work. */
const sliceKeysMax = 2000;
const sliceBytesMax = 256 << 10;
/** Maximum number of waiting calls. */
const callsMax = 1000;
const keysTag = 0x2a;

interface LeaseKeyListsOptions {
  readonly leases: LeaseTable;
  /** Sends a batch of responses immediately, separately from the apply loop's shared batch. */
  readonly send: (bytes: Uint8Array, length: number) => void;
  /** Posts an event to the main thread. */
  readonly post: (event: FromApply) => void;
  /** Yields to other tasks on this thread. Awaited between time slices. */
  readonly yield: () => Promise<void>;
  readonly fatal: (error: unknown) => void;
}

interface KeyList {
  readonly callId: number;
  readonly low: number;
  readonly high: number;
  /**
   * The encoded response fields that precede the keys. For a query from the main thread, the number that identifies the
   * query instead.
   */
  readonly head: Uint8Array | number;
  isCanceled: boolean;
}

export class LeaseKeyLists {
  readonly #options: LeaseKeyListsOptions;
  readonly #writer = new ReplyBatchWriter();
  /** Queue of listings. The first is in progress. */
  readonly #lists: KeyList[] = [];

  constructor(options: LeaseKeyListsOptions) {
    this.#options = options;
  }

  /** Number of unfinished listings. */
  get pending(): number {
    return this.#lists.length;
  }
  get isFull(): boolean {
    return this.pending >= callsMax;
  }

  /**
   * Queues a LeaseTimeToLive response that consists of the encoded fields in `head`, followed by the lease's keys.
   * Takes ownership of `head`.
   */
  enqueue(callId: number, low: number, high: number, head: Uint8Array): void {
    this.#add({ callId, low, high, head, isCanceled: false });
  }

  /** Queues a listing of the lease's keys that is posted to the main thread. */
  enqueueForMain(token: number, low: number, high: number): void {
    this.#add({ callId: 0, low, high, head: token, isCanceled: false });
  }

  #add(list: KeyList): void {
    this.#lists.push(list);
    if (this.#lists.length === 1) this.#run().catch((error: unknown) => this.#options.fatal(error));
  }

  /** Called when the client has canceled the call. */
  cancel(callId: number): void {
    for (const list of this.#lists) if (list.callId === callId) list.isCanceled = true;
  }

  async #run(): Promise<void> {
    await this.#options.yield();
    for (; this.#lists.length > 0; this.#lists.shift()) {
      const list = this.#lists[0]!;
      if (typeof list.head === "number") await this.#postKeys(list, list.head);
      else await this.#respond(list, list.head);
    }
  }

  /** Returns an iterator over the lease's keys, or null if the lease was revoked while the request waited. */
  #walk({ low, high }: KeyList): KeyWalk | null {
    const { leases } = this.#options;
    return leases.has(low, high) ? leases.walkKeys(low, high) : null;
  }

  async #postKeys(list: KeyList, token: number): Promise<void> {
    const { post, yield: yieldNow } = this.#options;
    const walk = this.#walk(list);
    for (let isLast = false; !isLast;) {
      const keys: Uint8Array[] = [];
      for (let size = 0; keys.length < sliceKeysMax && size < sliceBytesMax && !isLast;) {
        const key = walk === null ? null : walk.keys.nextOf(walk);
        isLast = key === null;
        if (key !== null) size += keys[keys.push(copyOf(key)) - 1]!.length;
      }
      post({ type: "leaseKeys", token, keys, isLast });
      if (!isLast) await yieldNow();
    }
    walk?.keys.endWalk(walk);
  }

  async #respond(list: KeyList, head: Uint8Array): Promise<void> {
    const { yield: yieldNow } = this.#options;
    const { callId } = list;
    const walk = this.#walk(list);
    let size = head.length;
    let isLast = false;
    for (let first = true; !isLast && !list.isCanceled; first = false) {
      const writer = this.#writer;
      const start = writer.begin(callId, ReplyKind.Part, head.length + sliceBytesMax);
      if (first) writer.bytes.set(head, start);
      let at = first ? start + head.length : start;
      for (let left = sliceKeysMax; left > 0 && at - start < sliceBytesMax && !isLast; left--) {
        const key = walk === null ? null : walk.keys.nextOf(walk);
        if (key === null) isLast = true;
        else at = writeDelimited(writer, at, keysTag, key, 0, key.length);
      }
      size += at - start;
      writer.finish(at);
      if (size > responseBytesMax) break;
      if (isLast) this.#end(callId);
      this.#flush();
      await yieldNow();
    }
    walk?.keys.endWalk(walk);
    if (size > responseBytesMax) this.#reject(callId, size);
  }

  #end(callId: number): void {
    const at = this.#writer.begin(callId, ReplyKind.LastPart, 0);
    this.#writer.finish(at);
    this.#writer.status(callId, 0, "");
  }

  #reject(callId: number, size: number): void {
    const { code, message } = tooLargeError(size);
    this.#writer.dropParts(callId);
    this.#writer.status(callId, code, message);
    this.#flush();
  }

  #flush(): void {
    this.#options.send(this.#writer.bytes, this.#writer.length);
    this.#writer.clear();
  }
}
