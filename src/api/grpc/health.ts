/**
 * grpc.health.v1: one service, "". As in etcd it serves as soon as calls are taken, whether there is a leader or not:
 * who wants to know that asks GET /health. With the gate StopGRPCServiceOnDefrag it does not serve while the database
 * is defragmented, so that balancing clients go elsewhere; calls are answered all the same.
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import { EtcdError, GrpcCode } from "../../proto/errors/index.js";
import {
  decodeHealthCheckRequest,
  encodeHealthCheckResponse,
  encodeHealthListResponse,
  HealthCheckRequestDescriptor,
  HealthListRequestDescriptor,
  validate,
} from "../../proto/index.js";
import { unmarshalMessageError, unmarshalRequestError } from "../../proto/errors/index.js";
import type { Defragmentations, DefragmentListener, Replies } from "../../server/index.js";

/** ServingStatus; `none` is told to nobody. */
const status = { none: 0, serving: 1, notServing: 2, serviceUnknown: 3 } as const;

const statusChanged = "grpc service status changed";
/** Streams that hear of a change before others have their turn on the thread. */
const notifyBatchSize = 1000;

interface HealthOptions {
  /** The gate StopGRPCServiceOnDefrag. */
  readonly stopsOnDefragment: boolean;
  readonly logger: Logger;
}

/** A stream that is told of changes. */
interface Watch {
  /** What it was told last. */
  sentStatus: number;
  /** The client has not taken that yet: it hears of what holds when it has. */
  isBlocked: boolean;
}

/** The member, as far as this needs it. */
interface HealthOwner {
  readonly replies: Replies;
  readonly defragmentations: Defragmentations;
}

export class HealthService implements DefragmentListener {
  readonly #replies: Replies;
  readonly #options: HealthOptions;
  readonly #watches = new Map<number, Watch>();
  /** Those that are still to be told of the last change; null: nobody. */
  #toNotify: Iterator<[number, Watch]> | null = null;
  #status: number = status.serving;

  constructor({ replies, defragmentations }: HealthOwner, options: HealthOptions) {
    this.#replies = replies;
    defragmentations.subscribe(this);
    this.#options = options;
    this.#logServing();
  }

  /** The client has taken what it was told. */
  writable(callId: number): void {
    const watch = this.#watches.get(callId);
    if (watch === undefined) return;
    watch.isBlocked = false;
    this.#sendStatus(callId, watch);
  }

  /** The call is gone, whatever it was. */
  cancel(callId: number): void {
    this.#watches.delete(callId);
  }

  check(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const text = validate(HealthCheckRequestDescriptor, bytes, start, end);
    if (text !== undefined) return this.#replies.error(callId, unmarshalRequestError(text));
    const { service } = decodeHealthCheckRequest(bytes, start, end);
    if (service !== "") return this.#replies.error(callId, new EtcdError(GrpcCode.NotFound, "unknown service"));
    this.#replies.answer(callId, encodeHealthCheckResponse({ status: this.#status }));
  }

  list(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const text = validate(HealthListRequestDescriptor, bytes, start, end);
    if (text !== undefined) return this.#replies.error(callId, unmarshalRequestError(text));
    this.#replies.answer(
      callId,
      encodeHealthListResponse({ statuses: [{ key: "", value: { status: this.#status } }] }),
    );
  }

  watch(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const text = validate(HealthCheckRequestDescriptor, bytes, start, end);
    if (text !== undefined) return this.#replies.error(callId, unmarshalMessageError(text));
    const { service } = decodeHealthCheckRequest(bytes, start, end);
    // Nothing changes for a service that is not there: its stream stays open without a further message.
    if (service !== "")
      return this.#replies.message(callId, encodeHealthCheckResponse({ status: status.serviceUnknown }));
    const watch = { sentStatus: status.none, isBlocked: false };
    this.#watches.set(callId, watch);
    this.#sendStatus(callId, watch);
  }

  defragmenting(isActive: boolean): void {
    const { stopsOnDefragment, logger } = this.#options;
    if (!isActive) this.#logServing();
    if (!stopsOnDefragment) return;
    if (isActive) logger.warn(statusChanged, { service: "", status: "NOT_SERVING", reason: "defrag is active" });
    this.#status = isActive ? status.notServing : status.serving;
    const isIdle = this.#toNotify === null;
    this.#toNotify = this.#watches.entries();
    if (isIdle) this.#notifyBatch();
  }

  #notifyBatch(): void {
    for (let n = 0; n < notifyBatchSize && this.#toNotify !== null; n++) {
      const next = this.#toNotify.next();
      if (next.done === true) this.#toNotify = null;
      else this.#sendStatus(...next.value);
    }
    this.#replies.flush();
    if (this.#toNotify !== null) setImmediate(() => this.#notifyBatch());
  }

  #sendStatus(callId: number, watch: Watch): void {
    if (watch.isBlocked || watch.sentStatus === this.#status) return;
    watch.sentStatus = this.#status;
    watch.isBlocked = true;
    this.#replies.message(callId, encodeHealthCheckResponse({ status: this.#status }), true);
  }

  #logServing(): void {
    this.#options.logger.info(statusChanged, { service: "", status: "SERVING" });
  }
}
