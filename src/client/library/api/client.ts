/** Public types of the client and its configuration. */
import type { Auth, Cluster, Leases, Maintenance, Tenants } from "./admin.js";
import type { Abortable, Closable } from "./common.js";
import type { Keyspace } from "./keyspace.js";

/**
 * A connection to a cluster, and the keyspace of its namespace, with text values. Share one client across a process.
 * Closing it closes its sessions, watchers and views, and waits for `lead()` tasks and writes in flight.
 */
export interface Client extends Keyspace<string>, Closable {
  readonly endpoints: readonly string[];
  /**
   * False while the cluster does not serve linearizable reads, and after `close()`. If the client has had no response
   * for a few seconds, reading this starts a check in the background, so a readiness probe keeps it up to date.
   */
  readonly isAvailable: boolean;
  readonly leases: Leases;
  readonly cluster: Cluster;
  readonly maintenance: Maintenance;
  readonly auth: Auth;
  readonly tenants: Tenants;
}

/** `signal` applies to connecting only. */
export interface ConnectOptions extends Abortable {
  /** URLs or "host:port" addresses of the members, or "unix:" paths. Default: "127.0.0.1:2379". */
  readonly endpoints?: string | readonly string[] | undefined;
  /** Enables TLS. Endpoints that begin with "https://" use TLS even without this. A function is called for each connection. */
  readonly tls?: Rotating<TlsOptions> | undefined;
  /** Credentials, with which the client obtains and renews its token. A function is called for each login. */
  readonly user?: Rotating<{ readonly name: string; readonly password: string }> | undefined;
  /** A token that was issued elsewhere, such as a JWT, instead of `user`. A function is called again when it expires. */
  readonly token?: Rotating<string> | undefined;
  /** A prefix for all keys and names. */
  readonly namespace?: string | undefined;
  /** Time limit of a request, including retries and waiting for a connection. Default: 15,000. */
  readonly timeoutMs?: number | undefined;
  /** Time for which `close()` waits for tasks and writes, or for the release of a lock. Default: 5,000. */
  readonly closeTimeoutMs?: number | undefined;
  /** If set, the client adds the members' advertised URLs to its endpoints, and refreshes them at this interval. */
  readonly syncIntervalMs?: number | undefined;
  /**
   * Checks that detect a dead connection or a stalled watch stream. Defaults: 6,000 and 3,000. The interval must exceed
   * the server's `--grpc-keepalive-min-time`.
   */
  readonly keepAlive?:
    | { readonly intervalMs?: number | undefined; readonly timeoutMs?: number | undefined }
    | undefined;
  /** Receives events for logging and monitoring. It must not throw. Without it, "restored" becomes a process warning. */
  readonly onEvent?: ((event: ClientEvent) => void) | undefined;
}

/** A credential, or a function that returns its current value. */
export type Rotating<T> = T | (() => T | Promise<T>);

/** Certificates and keys are the contents of PEM files. */
export interface TlsOptions {
  /** Trusted CAs. Default: those of the runtime. */
  readonly ca?: string | Uint8Array | undefined;
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
  /** Decrypts `key`. */
  readonly passphrase?: string | undefined;
  /** The name for which the server's certificate must be valid. Default: the endpoint's host. */
  readonly serverName?: string | undefined;
  /** Accepts any server certificate, which allows an attacker to impersonate the server. */
  readonly skipVerify?: boolean | undefined;
}

/**
 * "connected" reports each new connection, and "unavailable" and "available" each change of `Client.isAvailable`.
 * "restored" means that the cluster has lost revisions that this client has seen; see `ClusterRestoredError`. Ignore
 * unknown types, because later versions may add some.
 */
export type ClientEvent =
  | { readonly type: "connected"; readonly endpoint: string }
  | { readonly type: "unavailable"; readonly error: Error }
  | { readonly type: "available" }
  | { readonly type: "restored"; readonly error: Error };

/** The message of the tracing channel "etcd-ts:request" of node:diagnostics_channel. It spans all attempts of a call. */
export interface RequestTrace {
  /** For example "/etcdserverpb.KV/Put". */
  readonly method: string;
  /** Set if the call has failed. */
  readonly error?: unknown;
}
