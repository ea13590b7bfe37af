/**
 * Sends the clients of a withdrawn or diverged member to their other endpoints. See docs/withdrawal.md.
 *
 * A call is refused before it is processed, and its connection is closed. gRPC then retries the call once, even a
 * write, on any connection that is ready. The edge delays the handshake of new connections, so the retry returns here
 * only if the client has no other endpoint. Such a client is called pinned, and its new connection is admitted.
 *
 * Thread: main.
 */
import { CallFlag, crc32c, gatewayCallBit, MetadataTag, type CallBatchReader } from "../../platform/native/index.js";
import { isServedWhileWithdrawn } from "./admission.js";
import type { Connections } from "./connections.js";
import type { HeldCall, HeldCalls } from "./held-calls.js";
import { methodIndex } from "./methods.js";
import { type Attempt, RefusedCalls } from "./refused-calls.js";

/** A withdrawn member is "standby" if it works, "late" if it only responds late, and "impaired" if it does not work. */
export type ServiceState = "serving" | "standby" | "late" | "impaired" | "diverged";

/** What to do with a new call. "fail" ends it with an error after which clients retry reads and watches. */
type Verdict = "admit" | "refuse" | "fail" | "held";

/** It exceeds the time that this project's clients wait for one endpoint before they try the next. */
export const handshakeDelayMs = 250;
/**
 * Time after a connection opens within which retries are expected. It is shorter where mistaking a client for a pinned
 * one costs that client a request.
 */
const retryWindowMs = { sick: handshakeDelayMs + 250, other: handshakeDelayMs + 1500 } as const;
/**
 * Time for which the first calls of a connection wait for a retry among them. A pinned client sends its retries and
 * its queued calls in any order, and some of the latter have lost their retry to the closing of the last connection.
 */
const holdMs = 25;
/** A member that cannot serve checks this often whether a pinned client has gained another endpoint. */
export const pinnedMsMax = 3000;
/** Largest request that grpc-go keeps for a retry: 256 KiB, including the message prefix. */
const retriedBytesMax = (256 << 10) - 5;

const watchMethod = methodIndex("/etcdserverpb.Watch/Watch");
const rangeMethod = methodIndex("/etcdserverpb.KV/Range");

/** A connection that was opened while the member was out of service. */
interface NewConnection {
  readonly openedMs: number;
  /** When the last certain retry arrived. */
  pinnedMs: number;
  hasPossibleRetry: boolean;
  /** The calls that wait for `holdMs`, or null once that time has passed. */
  waiting: HeldCall[] | null;
}

interface RedirectorOptions {
  readonly connections: Pick<Connections, "of">;
  readonly held: HeldCalls;
  /** Dispatches held calls again. */
  readonly resume: (calls: readonly HeldCall[]) => void;
  /** Returns the milliseconds since the process started. */
  readonly nowMs: () => number;
  readonly after: (milliseconds: number, run: () => void) => void;
}

export class Redirector {
  readonly #options: RedirectorOptions;
  readonly #refused = new RefusedCalls();
  readonly #connections = new Map<number, NewConnection>();
  #state: ServiceState = "serving";

  constructor(options: RedirectorOptions) {
    this.#options = options;
  }

  get state(): ServiceState {
    return this.#state;
  }
  set state(state: ServiceState) {
    this.#state = state;
    if (state !== "serving") return;
    this.#refused.clear();
    this.#connections.clear();
  }

  /** Handles a Connect record. */
  opened(record: CallBatchReader): void {
    if (this.#state === "serving") return;
    const openedMs = this.#arrivalMs(record);
    this.#connections.set(record.connectionId, { openedMs, pinnedMs: -Infinity, hasPossibleRetry: false, waiting: [] });
  }

  closed(connectionId: number): void {
    this.#connections.delete(connectionId);
  }

  /** Decides about a new call. */
  check(record: CallBatchReader): Verdict {
    if (this.#state === "serving" || !this.#isMovable(record)) return "admit";
    const connection = this.#connections.get(record.connectionId);
    if (connection !== undefined && this.#isPinned(connection)) return this.#admitPinned(record);
    const attempt = this.#attemptOf(record);
    const verdict = connection === undefined ? "refuse" : this.#checkForRetry(record, attempt, connection);
    if (verdict !== "refuse") return verdict;
    // The call of a pinned client would expire during the handshake.
    if (this.#state === "standby" && attempt.timeoutMs < 2 * handshakeDelayMs) return "admit";
    this.#refused.add(attempt);
    return "refuse";
  }

  #isMovable(record: CallBatchReader): boolean {
    if ((record.flags & CallFlag.Redirectable) === 0 || record.callId >= gatewayCallBit) return false;
    if (record.messageEnd - record.messageStart > retriedBytesMax) return false;
    return (this.#state === "diverged" && record.method === rangeMethod) || !isServedWhileWithdrawn(record);
  }

  #isPinned({ pinnedMs, hasPossibleRetry }: NewConnection): boolean {
    return this.#state === "standby" ? hasPossibleRetry : this.#options.nowMs() - pinnedMs < pinnedMsMax;
  }

  /** A watch on an impaired member would stay silent, even after its client has gained another endpoint. */
  #admitPinned({ method }: CallBatchReader): Verdict {
    return this.#state === "impaired" && method === watchMethod ? "fail" : "admit";
  }

  #checkForRetry(record: CallBatchReader, attempt: Attempt, connection: NewConnection): Verdict {
    const isImpaired = this.#state === "impaired";
    const windowMs = retryWindowMs[isImpaired || this.#state === "late" ? "sick" : "other"];
    if (attempt.arrivalMs - connection.openedMs > windowMs) return "refuse";
    const match = this.#refused.take(attempt);
    if (match === "none") return this.#hold(record, connection);
    connection.hasPossibleRetry = true;
    if (match === "certain") connection.pinnedMs = attempt.arrivalMs;
    // This may be a client that polls through several endpoints, whose read would hang here.
    else if (isImpaired && record.method === rangeMethod) return "fail";
    return this.#admitPinned(record);
  }

  #hold(record: CallBatchReader, connection: NewConnection): Verdict {
    const { held, after, resume } = this.#options;
    const { waiting } = connection;
    if (waiting === null || held.isHalfFull) return "refuse";
    if (waiting.length === 0) {
      after(holdMs, () => {
        connection.waiting = null;
        resume(waiting);
      });
    }
    waiting.push(held.hold(record));
    return "held";
  }

  #attemptOf(record: CallBatchReader): Attempt {
    const { connectionId, method, bytes, messageStart, messageEnd } = record;
    const host = this.#options.connections.of(connectionId).address.replace(/:\d+$/, "");
    const timeout = record.metadata(MetadataTag.Timeout);
    return {
      fingerprint: `${host} ${method} ${crc32c(0, bytes.subarray(messageStart, messageEnd))}`,
      arrivalMs: this.#arrivalMs(record),
      timeoutMs: timeout === undefined ? Infinity : Buffer.from(timeout).readUInt32LE(),
    };
  }

  /** Converts the record's arrival time, which wraps around, to the clock of `nowMs`. */
  #arrivalMs({ arrival }: CallBatchReader): number {
    const nowMs = this.#options.nowMs();
    return nowMs - ((nowMs * 1000 - arrival) | 0) / 1000;
  }
}
