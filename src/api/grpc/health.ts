/**
 * Implements grpc.health.v1 for the single service "". As in etcd, the status is SERVING as soon as calls are accepted,
 * with or without a leader; GET /health reports on the leader. With the StopGRPCServiceOnDefrag feature gate, the
 * status is NOT_SERVING during defragmentation, so that load-balancing clients go elsewhere. Calls are still served.
 * A diverged or withdrawn member also reports NOT_SERVING.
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
import type { Defragmentations, DefragmentListener, MemberClock, Replies } from "../../server/index.js";

/** Values of ServingStatus. `none` is never sent. */
const status = { none: 0, serving: 1, notServing: 2, serviceUnknown: 3 } as const;

const statusChanged = "grpc service status changed";
/** Maximum number of streams notified before yielding to the event loop. */
const notifyBatchSize = 1000;

interface HealthOptions {
  /** The StopGRPCServiceOnDefrag feature gate. */
  readonly stopsOnDefragment: boolean;
  readonly logger: Logger;
}

/** The state of one Health.Watch stream. */
interface Watch {
  /** The last status sent on the stream. */
  sentStatus: number;
  /** True until the client has consumed the last status. It is then sent the current status, if that differs. */
  isBlocked: boolean;
}

/** The parts of the member that the health service needs. */
interface HealthOwner {
  readonly clock: MemberClock;
  readonly replies: Replies;
  readonly defragmentations: Defragmentations;
}

export class HealthService implements DefragmentListener {
  readonly #clock: MemberClock;
  readonly #replies: Replies;
  readonly #options: HealthOptions;
  readonly #watches = new Map<number, Watch>();
  /** Iterates over the streams that have yet to be notified of the last change. Null if there are none. */
  #toNotify: Iterator<[number, Watch]> | null = null;
  #status: number = status.serving;
  readonly #reasons = new Set<string>();

  constructor({ clock, replies, defragmentations }: HealthOwner, options: HealthOptions) {
    this.#clock = clock;
    this.#replies = replies;
    this.#options = options;
    this.#logServing();
    defragmentations.subscribe(this);
    if (defragmentations.isActive) this.defragmenting(true);
  }

  /** Called when the client has consumed the last message. */
  writable(callId: number): void {
    const watch = this.#watches.get(callId);
    if (watch === undefined) return;
    watch.isBlocked = false;
    this.#sendStatus(callId, watch);
  }

  /** Called when a call is canceled. Unknown call IDs are ignored. */
  cancel(callId: number): void {
    this.#watches.delete(callId);
  }

  check(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const text = validate(HealthCheckRequestDescriptor, bytes, start, end);
    if (text !== undefined) return this.#replies.error(callId, unmarshalRequestError(text));
    const { service } = decodeHealthCheckRequest(bytes, start, end);
    if (service !== "") return this.#replies.error(callId, new EtcdError(GrpcCode.NotFound, "unknown service"));
    this.#replies.respond(callId, encodeHealthCheckResponse({ status: this.#status }));
  }

  list(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const text = validate(HealthListRequestDescriptor, bytes, start, end);
    if (text !== undefined) return this.#replies.error(callId, unmarshalRequestError(text));
    this.#replies.respond(
      callId,
      encodeHealthListResponse({ statuses: [{ key: "", value: { status: this.#status } }] }),
    );
  }

  watch(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const text = validate(HealthCheckRequestDescriptor, bytes, start, end);
    if (text !== undefined) return this.#replies.error(callId, unmarshalMessageError(text));
    const { service } = decodeHealthCheckRequest(bytes, start, end);
    // The status of an unknown service never changes, so its stream stays open without further messages.
    if (service !== "")
      return this.#replies.message(callId, encodeHealthCheckResponse({ status: status.serviceUnknown }));
    const watch = { sentStatus: status.none, isBlocked: false };
    this.#watches.set(callId, watch);
    this.#sendStatus(callId, watch);
  }

  defragmenting(isActive: boolean): void {
    if (this.#options.stopsOnDefragment) this.setReason("defrag is active", isActive);
    else if (!isActive) this.#logServing();
  }

  /** Adds or removes a reason for the status NOT_SERVING. */
  setReason(reason: string, isActive: boolean): void {
    if (isActive === this.#reasons.has(reason)) return;
    if (isActive) {
      this.#reasons.add(reason);
      this.#options.logger.warn(statusChanged, { service: "", status: "NOT_SERVING", reason });
    } else this.#reasons.delete(reason);
    if (this.#reasons.size === 0) this.#logServing();
    this.#status = this.#reasons.size > 0 ? status.notServing : status.serving;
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
    if (this.#toNotify !== null) this.#clock.defer(() => this.#notifyBatch());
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
