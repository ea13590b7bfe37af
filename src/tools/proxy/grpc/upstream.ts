/** Sends calls to the cluster on behalf of the proxy's clients. */
import type { EtcdClient } from "../../../client/index.js";
import type { ClientCall } from "./client-call.js";

/** Read-only methods, which are safe to retry. */
const repeatable = new Set([
  "/etcdserverpb.KV/Range",
  "/etcdserverpb.Cluster/MemberList",
  "/etcdserverpb.Lease/LeaseTimeToLive",
  "/etcdserverpb.Lease/LeaseLeases",
  "/etcdserverpb.Maintenance/Status",
  "/etcdserverpb.Maintenance/HashKV",
]);

/** The client on whose behalf a call is made: its auth token and its cancellation signal. */
export type Caller = Pick<ClientCall, "token" | "signal">;

export class Upstream {
  readonly client: EtcdClient;

  constructor(client: EtcdClient) {
    this.client = client;
  }

  /** Makes a unary call. Throws EtcdError. */
  call(path: string, request: Uint8Array, { token, signal }: Caller): Promise<Uint8Array> {
    return this.client.call(path, request, { token, signal, isRepeatable: repeatable.has(path) });
  }

  /** Forwards a unary call unchanged. */
  forward(path: string, call: ClientCall): void {
    this.call(path, call.request, call).then(
      (response) => call.respond(response),
      (error: unknown) => call.fail(error),
    );
  }

  /** Forwards a server-streaming call, reading no faster than the client consumes it. */
  async forwardStream(path: string, call: ClientCall): Promise<void> {
    try {
      const headers = call.token === undefined ? {} : { token: call.token };
      for await (const message of this.client.serverStream(path, call.request, { headers, signal: call.signal })) {
        call.send(message);
        await call.writable();
      }
      call.finish();
    } catch (error) {
      call.fail(error);
    }
  }
}
