/**
 * Handlers for the calls that read and write keys. Each validates its request, applies the space quota and the rate
 * limit, and then proposes the request or queues it as a read. A request that adds data also waits for backpressure
 * to end.
 *
 * Thread: main. These are the hot path: requests are read in place and never decoded into objects.
 */
import { copyOf, memoryBudget } from "../../platform/base/index.js";
import {
  ErrCorrupt,
  ErrNoSpace,
  GrpcCode,
  keyIndexFullError,
  noSpaceToDeleteError,
  previousValuesTooLargeError,
  type EtcdError,
} from "../../proto/errors/index.js";
import {
  decodeDeleteRangeRequest,
  encodeTxnRequest,
  type DeleteRangeFields,
  type DeleteRangeRequest,
  type PutFields,
  type RangeFields,
  RequestField,
  type TxnRequest,
} from "../../proto/index.js";
import type { EtcdServer } from "../../server/index.js";
import type { CallAuthorizer } from "./call-authorizer.js";
import type { CallContext } from "./call-context.js";
import type { Throttle } from "./call-throttle.js";
import { hasBackwardRange, mayBypassNoSpace, mayBypassPermissions } from "./older-releases.js";
import { KvValidator } from "./validate-kv.js";
import { deletesOf, hasPut, isTxnReadonly, isTxnSerializable } from "./validate-txn.js";
import type { WriteQueue } from "./write-queue.js";

const { responseBytesMax } = memoryBudget();
/** Maximum size of the fields of a DeleteRangeResponse other than the previous values. */
const headerBytesMax = 64;

export class KvHandlers {
  readonly #server: EtcdServer;
  readonly #call: CallContext;
  readonly #writes: WriteQueue;
  readonly #authorizer: CallAuthorizer;
  readonly #validator: KvValidator;

  constructor(server: EtcdServer, call: CallContext, writes: WriteQueue, authorizer: CallAuthorizer) {
    this.#server = server;
    this.#call = call;
    this.#writes = writes;
    this.#authorizer = authorizer;
    this.#validator = new KvValidator({ txnOpsMax: server.config.maxTxnOps });
  }

  range(throttle: Throttle): void {
    const { bytes, messageStart, messageEnd } = this.#call.record;
    this.#read(this.#validator.checkRange(bytes, messageStart, messageEnd), throttle);
  }

  rangeStream(throttle: Throttle): void {
    const { bytes, messageStart, messageEnd } = this.#call.record;
    this.#read(this.#validator.checkRangeStream(bytes, messageStart, messageEnd), throttle);
  }

  put(throttle: Throttle): void {
    const { bytes, messageStart, messageEnd } = this.#call.record;
    const error = this.#validator.checkPut(bytes, messageStart, messageEnd);
    if (!this.requireValidWrite(RequestField.Put, error, this.#validator.put)) return;
    if (throttle.admit(firstKey(this.#validator.put)) && this.#writes.admit(this.#call.record))
      this.#call.propose(RequestField.Put);
  }

  deleteRange(throttle: Throttle): void {
    const { bytes, messageStart, messageEnd } = this.#call.record;
    const error = this.#validator.checkDeleteRange(bytes, messageStart, messageEnd);
    if (error !== undefined) return this.#call.fail(error);
    if (!throttle.admit(firstKey(this.#validator.deleteRange))) return;
    const { prevKv, endStart, endEnd } = this.#validator.deleteRange;
    if (prevKv && endEnd > endStart) this.#ifResponseFits(() => this.#proposeDelete());
    else this.#proposeDelete();
  }

  #proposeDelete(): void {
    if (this.#server.core.space.admitsAnyDelete) return this.#call.propose(RequestField.DeleteRange);
    const request = decodeDeleteRangeRequest(...this.#call.request());
    this.#ifDeletesFit([request], () => this.#call.propose(RequestField.DeleteRange));
  }

  /**
   * Runs `propose` unless the previous values of the current delete exceed the largest response. Each member has its own
   * limit, so the entry could not be rejected when it is applied, and the client would lose those values.
   */
  #ifResponseFits(propose: () => void): void {
    const request = decodeDeleteRangeRequest(copyOf(...this.#call.request()));
    const { core } = this.#server;
    this.#authorizer.holdFor(
      () => core.previousBytes({ key: request.key, rangeEnd: request.rangeEnd }),
      (bytes) => {
        if (bytes + headerBytesMax <= responseBytesMax) return propose();
        const error = previousValuesTooLargeError(bytes, responseBytesMax);
        if (!this.#authorizer.isEnabled) return this.#call.fail(error);
        // The size is shown only to a user who may read these keys.
        const txn = encodeTxnRequest({ success: [{ request: { case: "requestDeleteRange", value: request } }] });
        this.#authorizer.checkTxn((denial) => this.#call.fail(denial ?? error), txn);
      },
    );
  }

  txn(throttle: Throttle): void {
    const { bytes, messageStart, messageEnd } = this.#call.record;
    const error = this.#validator.checkTxn(bytes, messageStart, messageEnd);
    const { txn } = this.#validator;
    if (!this.requireValidWrite(RequestField.Txn, error, txn)) return;
    if (!throttle.admit(txn) || (hasPut(txn) && !this.#writes.admit(this.#call.record))) return;
    if (!isTxnReadonly(txn)) this.#writeTxn(txn);
    else if (isTxnSerializable(txn)) this.#call.serveLocally();
    else this.#call.readLinearizable();
  }

  /**
   * Returns true if the write fits in the space quota and the key index, and passed validation, whose result is `error`.
   * Otherwise fails the call. As in etcd, a quota error takes precedence over every validation error except a parse error.
   * `request` is the put or transaction, and is read only if it passed validation.
   */
  requireValidWrite(field: number, error: EtcdError | undefined, request?: PutFields | TxnRequest): boolean {
    const { callId, bytes, messageStart, messageEnd } = this.#call.record;
    const { containment, core } = this.#server;
    const { space, keyIndex } = core;
    const isParsed = error === undefined || error.code !== GrpcCode.Internal;
    // This check comes first, so that a restricted client cannot raise the alarm.
    const contained =
      error === undefined && request ? containment?.check(request, messageEnd - messageStart) : undefined;
    if (contained !== undefined) this.#call.fail(contained);
    else if (isParsed && space.isOutOfSpace(field, bytes, messageStart, messageEnd, containment?.extraBytes))
      space.rejectWithNoSpace(callId);
    else if (error !== undefined) this.#call.fail(error);
    else if (keyIndex.rejects(field, bytes, messageStart, messageEnd)) this.#call.fail(keyIndexFullError());
    else return true;
    return false;
  }

  #writeTxn(txn: TxnRequest): void {
    const deletes = this.#server.core.space.admitsAnyDelete ? null : deletesOf(txn);
    if (deletes === null || deletes.length === 0) return this.#proposeTxn(txn);
    this.#ifDeletesFit(deletes, () => {
      // `txn` refers to the bytes of a batch that is gone by now.
      this.#validator.checkTxn(...this.#call.request());
      this.#proposeTxn(this.#validator.txn);
    });
  }

  /** Runs `propose` once the disk is known to have room for the tombstones of `deletes`. Otherwise fails the call. */
  #ifDeletesFit(deletes: readonly DeleteRangeRequest[], propose: () => void): void {
    const ranges = deletes.map(({ key, rangeEnd }) => ({ key: copyOf(key), rangeEnd: copyOf(rangeEnd) }));
    this.#authorizer.holdFor(
      () => this.#server.core.space.admitDelete(ranges),
      (fits) => (fits ? propose() : this.#call.fail(noSpaceToDeleteError())),
    );
  }

  /** Proposes a transaction, unless this member would reject its entry while an older etcd member would apply it. */
  #proposeTxn(txn: TxnRequest): void {
    const { space, clusterVersion } = this.#server.core;
    const needsCheck =
      (space.hasNoSpaceAlarm && mayBypassNoSpace(txn)) ||
      (this.#authorizer.isEnabled && (mayBypassPermissions(txn, clusterVersion) || hasBackwardRange(txn)));
    if (!needsCheck) return this.#call.propose(RequestField.Txn);
    const addsData = hasPut(txn);
    this.#authorizer.checkTxn((denial) => {
      // As when an entry is applied, an alarm takes precedence.
      const error = addsData && space.hasNoSpaceAlarm ? new ErrNoSpace() : denial;
      if (error === null) this.#call.propose(RequestField.Txn);
      else this.#call.fail(space.isCorrupt ? new ErrCorrupt() : error);
    });
  }

  #read(error: EtcdError | undefined, throttle: Throttle): void {
    if (error !== undefined) return this.#call.fail(error);
    if (!throttle.admit(firstKey(this.#validator.range))) return;
    if (this.#validator.range.serializable) this.#call.serveLocally();
    else this.#call.readLinearizable();
  }
}

function firstKey({ bytes, keyStart, keyEnd }: PutFields | RangeFields | DeleteRangeFields): Uint8Array {
  return bytes.subarray(keyStart, keyEnd);
}
