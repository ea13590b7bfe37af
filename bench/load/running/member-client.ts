/** A connection to one member of an existing cluster, with etcdctl's TLS and authentication. */
import { endpointUrl } from "../../../src/platform/base/index.js";
import {
  EtcdClient,
  fetchText,
  isStaleToken,
  type EtcdClientOptions,
  type TlsOptions,
} from "../../../src/client/index.js";
import { ErrAuthNotEnabled, ErrUserEmpty } from "../../../src/proto/errors/index.js";
import type { ConnectionSettings } from "../../../src/tools/etcdctl/index.js";
import { decodeMessage, encodeMessage, rpcTypes, type JsonObject } from "../../../test/support/index.js";
import { Metrics, walFsync } from "../metrics.js";
import type { Endpoint } from "./endpoint.js";
import type { TokenIssuer } from "./tokens.js";

/** Default timeout for a call. It must allow for hashing the whole database. */
const callTimeoutMs = 60_000;
const loginTimeoutMs = 10_000;
/** Short, so that a slow check does not delay the replacement of a token that is about to expire. */
const tokenCheckTimeoutMs = 500;
/** The quota to assume for a member that has none. It is the default of --quota-backend-bytes. */
const quotaBytesDefault = 2 ** 31;

export class MemberClient implements TokenIssuer {
  readonly endpoint: Endpoint;
  /** The options with which other clients connect to this member. They contain the credentials. */
  readonly options: EtcdClientOptions;
  readonly #settings: ConnectionSettings;
  readonly #url: string;
  readonly #tls: TlsOptions | undefined;
  readonly #client: EtcdClient;
  /** A client without credentials of its own, so that it can present any token or none. */
  readonly #anonymous: EtcdClient;
  #quotaBytes: number | undefined;

  constructor(endpoint: Endpoint, settings: ConnectionSettings) {
    const { host, port, isSecure, serverName } = endpoint;
    this.endpoint = endpoint;
    this.#settings = settings;
    // Connect to the resolved address, as the load generator does.
    this.#url = endpointUrl(`${host}:${port}`, isSecure);
    this.#tls = isSecure ? { ...settings.tls, serverName } : undefined;
    const options = { endpoints: [this.#url], tls: this.#tls };
    this.options = { ...options, user: settings.user, token: settings.token };
    this.#client = new EtcdClient(this.options);
    this.#anonymous = new EtcdClient(options);
  }

  /** Connects and authenticates. Throws if that fails or exceeds --dial-timeout. */
  async connect(): Promise<void> {
    const { dialTimeoutMs } = this.#settings;
    try {
      await this.#client.authenticate(performance.now() + dialTimeoutMs);
      await send(this.#client, "Maintenance/Status", {}, { msMax: dialTimeoutMs });
    } catch (error) {
      const hint = connectionHint(error as Error, this.endpoint);
      throw new Error(`failed to connect to ${this.endpoint.name}: ${(error as Error).message}${hint}`, {
        cause: error,
      });
    }
  }

  /**
   * Calls a method such as "KV/Put", and replaces an expired token. The `cause` of an error is the server's `EtcdError`.
   */
  async call(path: string, request: JsonObject, msMax = callTimeoutMs): Promise<JsonObject> {
    try {
      return await send(this.#client, path, request, { msMax });
    } catch (error) {
      throw new Error(`${this.endpoint.name}: ${path}: ${(error as Error).message}`, { cause: error });
    }
  }

  async login(): Promise<string | null> {
    const { user } = this.#settings;
    if (user === undefined || user.password === "") return null;
    try {
      const { token } = await send(this.#anonymous, "Auth/Authenticate", { ...user }, { msMax: loginTimeoutMs });
      return String(token);
    } catch (error) {
      if (error instanceof ErrAuthNotEnabled) return null;
      throw error;
    }
  }

  async rejects(token: string): Promise<boolean> {
    try {
      // Unlike Status, a read also fails if the token predates a change of permissions.
      await send(
        this.#anonymous,
        "KV/Range",
        { key: "AA==", serializable: true },
        { msMax: tokenCheckTimeoutMs, token },
      );
      return false;
    } catch (error) {
      return isStaleToken(error);
    }
  }

  async readMetrics(): Promise<Metrics> {
    const metrics = new Metrics(await fetchText(this.#url, "/metrics", this.#tls));
    if (Number.isNaN(metrics.value(`${walFsync}_count`)))
      throw new Error(`${this.endpoint.name} does not serve /metrics`);
    return metrics;
  }

  /** Reads the quota from the metrics, because the status of etcd 3.5 lacks it. Returns NaN without metrics. */
  async quotaBytes(): Promise<number> {
    this.#quotaBytes ??= await this.readMetrics().then(
      (metrics) => metrics.value("etcd_server_quota_backend_bytes"),
      () => Number.NaN,
    );
    return this.#quotaBytes <= 0 ? quotaBytesDefault : this.#quotaBytes;
  }

  close(): void {
    this.#client.close();
    this.#anonymous.close();
  }
}

function connectionHint(error: Error, { isSecure }: Endpoint): string {
  if (error instanceof ErrUserEmpty) return "; authentication is enabled, so --user is required";
  if (error.message !== "context deadline exceeded") return "";
  // A plaintext server may not respond to a TLS handshake at all.
  return `; check that the member is running${isSecure ? " and serves TLS" : ""}, or raise --dial-timeout`;
}

async function send(
  client: EtcdClient,
  path: string,
  request: JsonObject,
  { msMax, token }: { readonly msMax: number; readonly token?: string },
): Promise<JsonObject> {
  const [service = "", method = ""] = path.split("/");
  const types = rpcTypes(`etcdserverpb.${service}`, method);
  const options = { deadline: performance.now() + msMax, token };
  const response = await client.call(`/etcdserverpb.${path}`, encodeMessage(types.request, request), options);
  return decodeMessage(types.response, response).plain;
}
