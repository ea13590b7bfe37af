/**
 * The keys of a LeaseTimeToLive whose lease has very many, or that another member has asked for: read in slices and
 * handed over in parts, one call at a time.
 * Keys may be attached and detached meanwhile; whoever stays is listed once.
 */
import { copyOf } from "../../platform/base/index.js";
import type { KeyWalk, LeaseTable } from "../../state/lease/index.js";
import { ReplyBatchWriter, ReplyKind } from "../../platform/native/index.js";
import type { FromApply } from "../messages/control.js";
import { writeDelimited } from "../requests/response.js";
import { responseBytesMax, tooLargeError } from "../requests/errors.js";

/** Keys, and bytes, of a slice: about 1 ms. */
const sliceKeys = 2000;
const sliceBytes = 256 << 10;
/** Calls that wait. */
const callsMax = 1000;
const keysTag = 0x2a;

interface LeaseKeyListsOptions {
  readonly leases: LeaseTable;
  /** Sends a batch of its own. */
  readonly send: (bytes: Uint8Array, length: number) => void;
  /** Tells main. */
  readonly post: (event: FromApply) => void;
  /** Awaited between slices. */
  readonly yield: () => Promise<void>;
  readonly fatal: (error: unknown) => void;
}

interface KeyList {
  readonly callId: number;
  readonly low: number;
  readonly high: number;
  /** The response before its keys; a number: main asks, and knows the answer by it. */
  readonly head: Uint8Array | number;
  isCanceled: boolean;
}

export class LeaseKeyLists {
  readonly #options: LeaseKeyListsOptions;
  readonly #writer = new ReplyBatchWriter();
  /** The first one is in the making. */
  readonly #lists: KeyList[] = [];

  constructor(options: LeaseKeyListsOptions) {
    this.#options = options;
  }

  /** Calls that are not answered yet. */
  get pending(): number {
    return this.#lists.length;
  }
  get isFull(): boolean {
    return this.pending >= callsMax;
  }

  /** Answers the call with `head`, which is kept, and the keys of that lease. */
  enqueue(callId: number, low: number, high: number, head: Uint8Array): void {
    this.#add({ callId, low, high, head, isCanceled: false });
  }

  /** Tells main the keys of that lease. */
  enqueueForMain(token: number, low: number, high: number): void {
    this.#add({ callId: 0, low, high, head: token, isCanceled: false });
  }

  #add(list: KeyList): void {
    this.#lists.push(list);
    if (this.#lists.length === 1) this.#run().catch((error: unknown) => this.#options.fatal(error));
  }

  /** The caller is gone. */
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

  /** It may have been revoked while the question has waited: then it has no keys. */
  #walk({ low, high }: KeyList): KeyWalk | null {
    const { leases } = this.#options;
    return leases.has(low, high) ? leases.walkKeys(low, high) : null;
  }

  async #postKeys(list: KeyList, token: number): Promise<void> {
    const { post, yield: yieldNow } = this.#options;
    const walk = this.#walk(list);
    for (let isLast = false; !isLast;) {
      const keys: Uint8Array[] = [];
      for (let size = 0; keys.length < sliceKeys && size < sliceBytes && !isLast;) {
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
      const start = writer.begin(callId, ReplyKind.Part, head.length + sliceBytes);
      if (first) writer.bytes.set(head, start);
      let at = first ? start + head.length : start;
      for (let left = sliceKeys; left > 0 && at - start < sliceBytes && !isLast; left--) {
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
