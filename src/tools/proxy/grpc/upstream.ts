/** Sends calls to the cluster on behalf of the proxy's clients. */
import type { EtcdClient } from "../../../client/index.js";
import { clusterRpc, kvRpc, leaseRpc, maintenanceRpc } from "../../../proto/index.js";
import type { ClientCall } from "./client-call.js";

/** The reads that the proxy retries. It leaves the retries of all other calls to its clients. */
const repeatable = new Set<string>([
  kvRpc.Range.path,
  clusterRpc.MemberList.path,
  leaseRpc.LeaseTimeToLive.path,
  leaseRpc.LeaseLeases.path,
  maintenanceRpc.Status.path,
  maintenanceRpc.HashKV.path,
]);

/** The client on whose behalf a call is made: its auth token and its cancellation signal. */
export type Caller = Pick<ClientCall, "token" | "signal">;

export class Upstream {
  readonly #client: EtcdClient;

  constructor(client: EtcdClient) {
    this.#client = client;
  }

  /** Makes a unary call. Throws EtcdError. */
  call(path: string, request: Uint8Array, { token, signal }: Caller): Promise<Uint8Array> {
    return this.#client.call(path, request, { token, signal, isRepeatable: repeatable.has(path) });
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
      for await (const message of this.#client.serverStream(path, call.request, { headers, signal: call.signal })) {
        call.send(message);
        await call.writable();
      }
      call.finish();
    } catch (error) {
      call.fail(error);
    }
  }
}
