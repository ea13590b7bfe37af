/**
 * Forwards clients' keepalives on one upstream stream per auth token, because the cluster authorizes each renewal. A
 * lease that several clients of a stream renew at the same time is renewed once.
 */
import { type EtcdClient, type GrpcStream, wasUnsent } from "../../../client/index.js";
import { ErrWithdrawn, EtcdError, GrpcCode } from "../../../proto/errors/index.js";
import {
  decodeLeaseKeepAliveRequest,
  decodeLeaseKeepAliveResponse,
  encodeLeaseKeepAliveRequest,
  leaseRpc,
} from "../../../proto/index.js";
import type { ClientCall } from "./client-call.js";

/** A client's keepalive stream, and the number of responses that it is waiting for. */
interface KeepAliveClient {
  readonly call: ClientCall;
  pendingCount: number;
  isHalfClosed: boolean;
}

export class LeaseRenewals {
  readonly #client: EtcdClient;
  readonly #byToken = new Map<string | undefined, SharedStream>();

  constructor(client: EtcdClient) {
    this.#client = client;
  }

  /** Serves a client's LeaseKeepAlive. */
  open(call: ClientCall): void {
    const { token } = call;
    const shared = this.#byToken.get(token) ?? new SharedStream(this.#client, token);
    this.#byToken.set(token, shared);
    shared.add(call);
    call.onEnd(() => {
      if (--shared.callCount > 0) return;
      this.#byToken.delete(token);
      shared.close();
    });
  }
}

class SharedStream {
  callCount = 0;
  readonly #client: EtcdClient;
  readonly #headers: Readonly<Record<string, string>>;
  /** The clients that wait for a response about each lease, once per request. */
  readonly #waiting = new Map<bigint, KeepAliveClient[]>();
  #stream: Promise<GrpcStream> | null = null;

  constructor(client: EtcdClient, token: string | undefined) {
    this.#client = client;
    this.#headers = token === undefined ? {} : { token };
  }

  close(): void {
    this.#stream?.then(
      (stream) => stream.cancel(),
      () => {},
    );
  }

  add(call: ClientCall): void {
    this.callCount++;
    const downstream: KeepAliveClient = { call, pendingCount: 0, isHalfClosed: false };
    call.events = {
      message: (message) => this.#renew(decodeLeaseKeepAliveRequest(message).ID, downstream),
      halfClose: () => {
        downstream.isHalfClosed = true;
        if (downstream.pendingCount === 0) call.finish();
      },
    };
  }

  #renew(ID: bigint, downstream: KeepAliveClient): void {
    downstream.pendingCount++;
    const waiting = this.#waiting.get(ID);
    if (waiting !== undefined) return void waiting.push(downstream);
    this.#waiting.set(ID, [downstream]);
    this.#send(ID);
  }

  #send(ID: bigint): void {
    this.#stream ??= this.#open();
    this.#stream.then(
      (stream) => stream.send(encodeLeaseKeepAliveRequest({ ID })),
      () => {},
    );
  }

  async #open(): Promise<GrpcStream> {
    try {
      const stream = await this.#client.open(leaseRpc.LeaseKeepAlive.path, { headers: this.#headers });
      void this.#read(stream);
      return stream;
    } catch (error) {
      this.#fail(error);
      throw error;
    }
  }

  async #read(stream: GrpcStream): Promise<void> {
    try {
      for await (const message of stream.messages()) {
        const { ID } = decodeLeaseKeepAliveResponse(message);
        const waiting = this.#waiting.get(ID) ?? [];
        this.#waiting.delete(ID);
        for (const downstream of waiting) {
          downstream.call.send(message);
          if (--downstream.pendingCount === 0 && downstream.isHalfClosed) downstream.call.finish();
        }
      }
      this.#fail(new Error("the cluster closed the keepalive stream"));
    } catch (error) {
      const isBroken = this.callCount > 0 && error instanceof EtcdError && error.code === GrpcCode.Unavailable;
      if (isBroken) this.#client.failOver(stream);
      if (isBroken && (error instanceof ErrWithdrawn || wasUnsent(error))) this.#resend();
      else this.#fail(error);
    }
  }

  /** Repeats the pending renewals on a new stream. */
  #resend(): void {
    this.#stream = null;
    for (const id of this.#waiting.keys()) this.#send(id);
  }

  /** Fails all waiting clients, which then retry. The next request opens a new upstream stream. */
  #fail(error: unknown): void {
    this.#stream = null;
    for (const waiting of this.#waiting.values()) for (const { call } of waiting) call.fail(error);
    this.#waiting.clear();
  }
}
