/** Public types of the client and its configuration. */
import type { Auth, Cluster, Leases, Maintenance, Tenants } from "./admin.js";
import type { Abortable, Closable } from "./common.js";
import type { Keyspace } from "./keyspace.js";

/**
 * A connection to a cluster, and the keyspace of its namespace, with text values. Share one client across a process.
 * Closing it closes its sessions, watchers and views.
 */
export interface Client extends Keyspace<string>, Closable {
  readonly endpoints: readonly string[];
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
  /** Enables TLS. Endpoints that begin with "https://" use TLS even without this. */
  readonly tls?: TlsOptions | undefined;
  /** Credentials, with which the client obtains and renews its token. */
  readonly user?: { readonly name: string; readonly password: string } | undefined;
  /** A token that was issued elsewhere, such as a JWT, instead of `user`. It is not renewed. */
  readonly token?: string | undefined;
  /** A prefix for all keys and names. */
  readonly namespace?: string | undefined;
  /** Time limit of a request, including retries and waiting for a connection. Default: 15,000. */
  readonly timeoutMs?: number | undefined;
  /** If set, the client adds the members' advertised URLs to its endpoints, and refreshes them at this interval. */
  readonly syncIntervalMs?: number | undefined;
  /**
   * Pings that detect a dead connection. Defaults: 6,000 and 3,000. The interval must exceed the server's
   * `--grpc-keepalive-min-time`.
   */
  readonly keepAlive?:
    | { readonly intervalMs?: number | undefined; readonly timeoutMs?: number | undefined }
    | undefined;
  /** Receives events for logging and monitoring. It must not throw. Without it, "restored" becomes a process warning. */
  readonly onEvent?: ((event: ClientEvent) => void) | undefined;
}

/** Certificates and keys are the contents of PEM files. */
export interface TlsOptions {
  /** Trusted CAs. Default: those of the runtime. */
  readonly ca?: string | Uint8Array | undefined;
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
  /** The name for which the server's certificate must be valid. Default: the endpoint's host. */
  readonly serverName?: string | undefined;
  /** Accepts any server certificate, which allows an attacker to impersonate the server. */
  readonly skipVerify?: boolean | undefined;
}

/**
 * "restored" means that the cluster has lost revisions that this client has seen; see `ClusterRestoredError`. Ignore
 * unknown types, because later versions may add some.
 */
export type ClientEvent =
  | { readonly type: "connected"; readonly endpoint: string }
  | { readonly type: "restored"; readonly error: Error };
