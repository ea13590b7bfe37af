/** A session: a renewed lease, and the entry point of the recipes that depend on one. */
import { LinkedAbortController } from "../../core/index.js";
import type { Abortable, CallOptions } from "../api/common.js";
import type {
  BarrierParticipant,
  Leadership,
  Lock,
  Registration,
  ServiceEndpoint,
  Session,
} from "../api/coordination.js";
import { checkCallOptions, checkInteger, checkNames, checkString } from "../arguments.js";
import { bytes } from "../codecs.js";
import type { Context } from "../context.js";
import type { Scope } from "../scope.js";
import { enterBarrier } from "./barriers.js";
import { HeldLock, type LockRequest } from "./lock.js";
import { endpointCodec, register } from "./services.js";
import type { SessionLease } from "./session-lease.js";

export class LeasedSession implements Session {
  readonly id: bigint;
  readonly ttl: number;
  readonly #context: Context;
  readonly #scope: Scope<unknown>;
  readonly #lease: SessionLease;

  constructor(context: Context, scope: Scope<unknown>, lease: SessionLease) {
    this.id = lease.id;
    this.ttl = lease.ttl;
    this.#context = context;
    this.#scope = scope;
    this.#lease = lease;
    context.resources.add(this);
    lease.signal.addEventListener("abort", () => void this.close().then(() => context.resources.delete(this)));
  }

  get signal(): AbortSignal {
    return this.#lease.signal;
  }

  async lock(name: string, options?: Abortable): Promise<Lock> {
    return (await this.#acquire(name, "exclusive", "", options))!;
  }

  async tryLock(name: string, options: CallOptions = {}): Promise<Lock | undefined> {
    checkCallOptions(options);
    return this.#context.rpc.within(options, (signal) => this.#acquire(name, "try", "", { signal }));
  }

  async semaphore(name: string, permits: number, options?: Abortable): Promise<Lock> {
    return (await this.#acquire(name, "exclusive", "", options, checkInteger("permits", permits ?? 0, 1)))!;
  }

  async readLock(name: string, options?: Abortable): Promise<Lock> {
    return (await this.#acquire(name, "shared", "", options))!;
  }

  async campaign(name: string, value: string, options?: Abortable): Promise<Leadership> {
    return (await this.#acquire(name, "exclusive", checkString("the value", value), options))!;
  }

  async lead<R>(
    name: string,
    task: (signal: AbortSignal, leadership: Leadership) => Promise<R>,
    options: Abortable & { readonly value?: string | undefined } = {},
  ): Promise<R> {
    checkNames("lead", options, ["signal", "value"]);
    const { signal, value = "" } = options;
    const leadership = await this.campaign(name, value, { signal });
    const interrupted = new LinkedAbortController(signal, leadership.signal);
    const throwIfInterrupted = (): void => {
      leadership.signal.throwIfAborted();
      signal?.throwIfAborted();
    };
    try {
      const result = await this.#lease.protect(() => task(interrupted.signal, leadership));
      throwIfInterrupted();
      return result;
    } catch (error) {
      // Node's APIs wrap the signal's reason.
      if ((error as Error | undefined)?.name === "AbortError") throwIfInterrupted();
      throw error;
    } finally {
      await leadership.close();
      interrupted.detach();
    }
  }

  async register(service: string, endpoint: ServiceEndpoint, options?: Abortable): Promise<Registration> {
    return register(this.#context, this.#lease, this.#scope.named(service, endpointCodec), endpoint, options);
  }

  async enterBarrier(name: string, count: number, options: Abortable = {}): Promise<BarrierParticipant> {
    const waiters = this.#scope.named(name, bytes).named("waiters", bytes);
    return enterBarrier(this.#context, this.#lease, waiters, count, options);
  }

  close(): Promise<void> {
    return this.#lease.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #acquire(
    name: string,
    mode: LockRequest["mode"],
    value: string,
    options: Abortable = {},
    permits = 1,
  ): Promise<HeldLock | undefined> {
    checkNames("lock", options, ["signal"]);
    const request = { queue: this.#scope.named(name, bytes), mode, permits, value, signal: options.signal };
    return HeldLock.acquire(this.#context, this.#lease, request);
  }
}
