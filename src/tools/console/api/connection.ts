/** The console's connections to the cluster, and what each call receives of them. */
import { EtcdClient, type EtcdClientOptions } from "../../../client/index.js";
import { bytes, connect, type Client, type Keyspace } from "../../../client/library/index.js";

export interface ClusterOptions {
  readonly client: Pick<EtcdClientOptions, "endpoints" | "tls" | "user" | "token">;
  /** Time limit of each request to the cluster. */
  readonly timeoutMs: number;
  readonly allowWrites: boolean;
  readonly separator: string;
  readonly heartbeatMs: number;
  readonly electionMs: number;
}

/** What a call works with. */
export interface Context {
  readonly etcd: Client;
  readonly values: Keyspace<Uint8Array>;
  /** For what the library lacks: sizes with history or by scan, and conditions on a range. */
  readonly grpc: EtcdClient;
  readonly separator: string;
  /** Options of every read. Reads are serializable while the cluster has no quorum. */
  readonly read: { readonly signal: AbortSignal; readonly serializable: boolean };
  /** Returns the deadline of a request that starts now. */
  deadline(): number;
}

export class Connection {
  readonly #options: ClusterOptions;
  readonly #grpc: EtcdClient;
  readonly #closed = new AbortController();
  #client: Promise<Client> | undefined;

  constructor(options: ClusterOptions) {
    this.#options = options;
    this.#grpc = new EtcdClient(options.client);
  }

  /** Connects on first use, and again after a failure, so that the console can start during an outage. */
  client(): Promise<Client> {
    const { client, timeoutMs } = this.#options;
    // Like every etcdctl command, and unlike the library, the console ignores the TLS flags for http:// endpoints.
    const isPlaintext = client.endpoints.every((endpoint) => endpoint.startsWith("http://"));
    const tls = isPlaintext
      ? undefined
      : client.tls && { ...client.tls, serverName: client.tls.serverName || undefined };
    this.#client ??= connect({ ...client, tls, timeoutMs, signal: this.#closed.signal }).catch((error: unknown) => {
      this.#client = undefined;
      throw error;
    });
    return this.#client;
  }

  async context(read: Context["read"]): Promise<Context> {
    const { separator, timeoutMs } = this.#options;
    const etcd = await this.client();
    const deadline = (): number => performance.now() + timeoutMs;
    return { etcd, values: etcd.prefix("", bytes), grpc: this.#grpc, separator, read, deadline };
  }

  async close(): Promise<void> {
    this.#closed.abort();
    this.#grpc.close();
    const client = await this.#client?.catch(() => undefined);
    await client?.close();
  }
}
