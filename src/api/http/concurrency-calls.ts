/**
 * Serves lock and election calls, which the main thread hands over from both gRPC and gateway clients. Each call runs
 * here until it completes or is canceled. A waiting call costs only a promise and a watch.
 * Invariants: the end of each call is reported to the main thread exactly once, after its response has been sent. The
 * main thread limits the number of calls. An observer is sent its next message only after it has consumed the previous
 * one.
 */
import {
  campaign,
  Holders,
  leader,
  lock,
  observe,
  proclaim,
  resign,
  unlock,
  type ConcurrencyClient,
} from "../../client/concurrency/index.js";
import { ErrStopped, EtcdError, GrpcCode } from "../../proto/errors/index.js";
import { MetadataTag, ReplyBatchWriter, ReplyKind } from "../../platform/native/index.js";
import {
  decodeCampaignRequest,
  decodeLeaderRequest,
  decodeLockRequest,
  decodeProclaimRequest,
  decodeResignRequest,
  decodeUnlockRequest,
  encodeCampaignResponse,
  encodeLeaderResponse,
  encodeLockResponse,
  encodeProclaimResponse,
  encodeResignResponse,
  encodeUnlockResponse,
} from "../../proto/index.js";
import type { CallClient } from "./call-client.js";
import type { ConcurrencyCall } from "./http-messages.js";
import { MemberClient } from "./member-client.js";

const observePath = "/v3electionpb.Election/Observe";

/** Handlers of the unary methods. The main thread has already validated the requests. */
const unaryMethods: Readonly<Record<string, (client: ConcurrencyClient, message: Uint8Array) => Promise<Uint8Array>>> =
  {
    "/v3lockpb.Lock/Lock": async (client, message) =>
      encodeLockResponse(await lock(client, decodeLockRequest(message))),
    "/v3lockpb.Lock/Unlock": async (client, message) =>
      encodeUnlockResponse(await unlock(client, decodeUnlockRequest(message))),
    "/v3electionpb.Election/Campaign": async (client, message) =>
      encodeCampaignResponse(await campaign(client, decodeCampaignRequest(message))),
    "/v3electionpb.Election/Proclaim": async (client, message) =>
      encodeProclaimResponse(await proclaim(client, decodeProclaimRequest(message))),
    "/v3electionpb.Election/Leader": async (client, message) =>
      encodeLeaderResponse(await leader(client, decodeLeaderRequest(message))),
    "/v3electionpb.Election/Resign": async (client, message) =>
      encodeResignResponse(await resign(client, decodeResignRequest(message))),
  };

interface ConcurrencyCallsOptions {
  readonly client: CallClient;
  /** Paths of the served RPCs, by method index. */
  readonly served: readonly string[];
  /** Maximum size of the requests that locks and elections make themselves. */
  readonly messageBytesMax: number;
  /** Sends the reply records in `bytes[0, length)`. */
  readonly reply: (bytes: Uint8Array, length: number) => void;
  /** Notifies the main thread that a call has ended. */
  readonly ended: (callId: number) => void;
}

interface RunningCall {
  readonly controller: AbortController;
  /** Called when the call's send buffer has drained. */
  writable: () => void;
}

export class ConcurrencyCalls {
  readonly #options: ConcurrencyCallsOptions;
  readonly #methods: ReadonlyMap<string, number>;
  readonly #running = new Map<number, RunningCall>();
  readonly #holders = new Holders();
  readonly #writer = new ReplyBatchWriter();
  #isStopping = false;

  constructor(options: ConcurrencyCallsOptions) {
    this.#options = options;
    this.#methods = new Map(options.served.map((path, index) => [path, index]));
  }

  start(call: ConcurrencyCall): void {
    const { id } = call;
    const running: RunningCall = { controller: new AbortController(), writable: () => {} };
    this.#running.set(id, running);
    void this.#serve(call, running).finally(() => {
      this.#running.delete(id);
      this.#options.ended(id);
    });
  }

  /** Called when the client has canceled the call. */
  cancel(callId: number): void {
    const running = this.#running.get(callId);
    running?.controller.abort();
    running?.writable();
  }

  /** Fails the calls that are still waiting when the member stops, which deletes their keys. */
  endAll(): void {
    this.#isStopping = true;
    for (const callId of this.#running.keys()) this.cancel(callId);
  }

  writable(callId: number): void {
    this.#running.get(callId)?.writable();
  }

  /** Runs a call to completion. Any error other than an EtcdError is a bug, and terminates the thread. */
  async #serve(call: ConcurrencyCall, running: RunningCall): Promise<void> {
    const path = this.#options.served[call.method]!;
    const client = this.#clientOf(call, running.controller.signal);
    try {
      if (path === observePath) await this.#observe(call, running, client);
      else this.#respond(call.id, await unaryMethods[path]!(client, call.message));
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      this.#end(call.id, this.#isStopping ? new ErrStopped() : error);
    }
  }

  async #observe({ id, message }: ConcurrencyCall, running: RunningCall, client: ConcurrencyClient): Promise<void> {
    for await (const response of observe(client, decodeLeaderRequest(message))) {
      if (client.isCanceled) break;
      const drained = new Promise<void>((resolve) => (running.writable = resolve));
      this.#writer.message(id, ReplyKind.Message, encodeLeaderResponse(response), true);
      this.#flush();
      await drained;
    }
    this.#end(id, this.#isStopping ? new ErrStopped() : undefined);
  }

  #clientOf({ flags, token, connectionId }: ConcurrencyCall, signal: AbortSignal): MemberClient {
    const { client, messageBytesMax } = this.#options;
    const metadata = token === undefined ? [] : [{ tag: MetadataTag.Token, value: token }];
    return new MemberClient(client, {
      methods: this.#methods,
      caller: { flags, metadata, connectionId },
      holders: this.#holders,
      signal,
      messageBytesMax,
    });
  }

  #respond(callId: number, message: Uint8Array): void {
    this.#writer.message(callId, ReplyKind.MessageAndEnd, message);
    this.#flush();
  }

  #end(callId: number, error: EtcdError | undefined): void {
    this.#writer.status(callId, error?.code ?? GrpcCode.OK, error?.message ?? "");
    this.#flush();
  }

  #flush(): void {
    this.#options.reply(this.#writer.bytes, this.#writer.length);
    this.#writer.clear();
  }
}
