/** Public types of the test server. */
import type { Client, Closable, Session, TlsOptions } from "../client/library/index.js";

export interface StartOptions {
  /** Default: 1. */
  readonly members?: number | undefined;
  /** Serves clients with TLS, and requires a client certificate. The certificates are generated. */
  readonly tls?: boolean | undefined;
  /** Enables authentication, with a root user whose credentials are in `connectOptions`. */
  readonly auth?: boolean | undefined;
  /** Keys and values to write at the start and after each `reset()`. */
  readonly seed?: Readonly<Record<string, string | Uint8Array>> | undefined;
  /** Additional server flags, such as "--quota-backend-bytes=1048576". */
  readonly flags?: readonly string[] | undefined;
  /** The server program, for example a real etcd. Default: this package's. */
  readonly program?: string | undefined;
}

/** A running cluster. Closing it kills the members and deletes their data, as does the end of this process. */
export interface TestCluster extends Closable {
  readonly endpoints: readonly string[];
  /** The endpoints, certificates and credentials, for `connect()`. */
  readonly connectOptions: {
    readonly endpoints: readonly string[];
    readonly tls?: TlsOptions | undefined;
    readonly user?: { readonly name: string; readonly password: string } | undefined;
  };
  /** The same as ETCDCTL_* variables, for child processes. */
  readonly env: Readonly<Record<string, string>>;
  /** A connected client, which is closed with the cluster. If a test closes it, `reset()` replaces it. */
  readonly client: Client;
  readonly members: readonly TestMember[];
  /** Waits for a leader, and returns it. Partitioned members then know that they have none, and reject writes. */
  leader(): Promise<TestMember>;
  /** Kills a member with SIGKILL. Default: all members. */
  kill(member?: TestMember): Promise<void>;
  /** Starts a member with the same data and ports, killing it first if necessary. Default: all members. */
  restart(member?: TestMember): Promise<void>;
  /**
   * Cuts a member off from its peers until `heal()`, so that it loses its quorum but still accepts clients. Without a
   * member, or with the only one, cuts the cluster off from its clients, like `pause()`.
   */
  partition(member?: TestMember): Promise<void>;
  /** Freezes a member until `heal()`. Its connections stay open but silent. Default: all members. */
  pause(member?: TestMember): Promise<void>;
  /** Ends all partitions and pauses, and waits until the running members respond again. */
  heal(): Promise<void>;
  /** Ends a lease now, as its expiry would. Its session notices at its next renewal, and its locks at once. */
  expireLease(lease: Session | bigint): Promise<void>;
  /**
   * Heals, starts killed members, deletes all keys, leases, alarms, tenant settings, users and roles except root, and
   * writes the seed. Other clients must be idle. Revisions keep increasing, unless a test has enabled authentication or
   * changed the root password: the members then start again with empty data directories.
   */
  reset(): Promise<void>;
}

export interface TestMember {
  readonly name: string;
  readonly endpoint: string;
  readonly dataDir: string;
  /** Undefined while the member is not running. */
  readonly pid: number | undefined;
  /** Returns the log output of all of the member's processes so far. */
  logs(): string;
}
