/** The cluster behind the proxy, asked in the name of the proxy's clients. */
import type { EtcdClient } from "../../../client/index.js";
import type { ClientCall } from "./client-call.js";

/** Methods that read: it does no harm to ask them again. */
const repeatable = new Set([
  "/etcdserverpb.KV/Range",
  "/etcdserverpb.Cluster/MemberList",
  "/etcdserverpb.Lease/LeaseTimeToLive",
  "/etcdserverpb.Lease/LeaseLeases",
  "/etcdserverpb.Maintenance/Status",
  "/etcdserverpb.Maintenance/HashKV",
]);

/** In whose name something is asked, and for how long somebody wants to know. */
export type Caller = Pick<ClientCall, "token" | "signal">;

export class Upstream {
  readonly client: EtcdClient;

  constructor(client: EtcdClient) {
    this.client = client;
  }

  /** One message for one message. Throws EtcdError. */
  call(path: string, request: Uint8Array, { token, signal }: Caller): Promise<Uint8Array> {
    return this.client.call(path, request, { token, signal, isRepeatable: repeatable.has(path) });
  }

  /** Hands a unary call on as it came. */
  forward(path: string, call: ClientCall): void {
    this.call(path, call.request, call).then(
      (response) => call.respond(response),
      (error: unknown) => call.fail(error),
    );
  }

  /** Hands a call on whose answer is a stream, no faster than the client takes it. */
  async forwardStream(path: string, call: ClientCall): Promise<void> {
    try {
      const headers = call.token === undefined ? {} : { token: call.token };
      const stream = await this.client.open(path, { headers, signal: call.signal });
      call.signal.addEventListener("abort", () => stream.cancel());
      stream.send(call.request);
      stream.end();
      for await (const message of stream.messages()) {
        call.send(message);
        await call.writable();
      }
      call.finish();
    } catch (error) {
      call.fail(error);
    }
  }
}
