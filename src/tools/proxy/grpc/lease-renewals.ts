/**
 * Forwards clients' keepalives on one upstream stream per auth token, because the cluster authorizes each renewal. A
 * lease that several clients of a stream renew at the same time is renewed once.
 */
import type { EtcdClient, GrpcStream } from "../../../client/index.js";
import { EtcdError, GrpcCode } from "../../../proto/errors/index.js";
import {
  decodeLeaseKeepAliveRequest,
  decodeLeaseKeepAliveResponse,
  encodeLeaseKeepAliveRequest,
} from "../../../proto/index.js";
import type { ClientCall } from "./client-call.js";

/** A client's stream, with how many answers it still waits for. */
interface Renewing {
  readonly call: ClientCall;
  waits: number;
  hasEnded: boolean;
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
  readonly #waiting = new Map<bigint, Renewing[]>();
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
    const renewing: Renewing = { call, waits: 0, hasEnded: false };
    call.events = {
      message: (message) => this.#renew(decodeLeaseKeepAliveRequest(message).ID, renewing),
      halfClose: () => {
        renewing.hasEnded = true;
        if (renewing.waits === 0) call.finish();
      },
    };
  }

  #renew(ID: bigint, renewing: Renewing): void {
    renewing.waits++;
    const waiting = this.#waiting.get(ID);
    if (waiting !== undefined) return void waiting.push(renewing);
    this.#waiting.set(ID, [renewing]);
    this.#stream ??= this.#open();
    this.#stream.then(
      (stream) => stream.send(encodeLeaseKeepAliveRequest({ ID })),
      () => {},
    );
  }

  async #open(): Promise<GrpcStream> {
    try {
      const stream = await this.#client.open("/etcdserverpb.Lease/LeaseKeepAlive", { headers: this.#headers });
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
        for (const renewing of waiting) {
          renewing.call.send(message);
          if (--renewing.waits === 0 && renewing.hasEnded) renewing.call.finish();
        }
      }
      this.#fail(new Error("the cluster closed the keepalive stream"));
    } catch (error) {
      const isBroken = this.callCount > 0 && error instanceof EtcdError && error.code === GrpcCode.Unavailable;
      if (isBroken) this.#client.leave(stream.endpoint);
      this.#fail(error);
    }
  }

  /** Clients ask again; the next request opens another stream. */
  #fail(error: unknown): void {
    this.#stream = null;
    for (const waiting of this.#waiting.values()) for (const { call } of waiting) call.fail(error);
    this.#waiting.clear();
  }
}
