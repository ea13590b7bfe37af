/** Doctor's read-only requests to one endpoint. None of them throws, and each has a time limit. */
import { setTimeout as delay } from "node:timers/promises";
import { endpointUrl } from "../../platform/base/index.js";
import {
  clientText,
  DeadlineError,
  EtcdClient,
  fetchMetricsText,
  Metrics,
  type EtcdClientOptions,
} from "../../client/index.js";
import { ErrFutureRevision, ErrPermissionDenied, EtcdError, GrpcCode } from "../../proto/errors/index.js";
import {
  clusterRpc,
  kvRpc,
  leaseRpc,
  loadRpc,
  maintenanceRpc,
  type HashKVResponse,
  type LoadResponse,
  type MemberListResponse,
  type Method,
  type StatusResponse,
} from "../../proto/index.js";
import { DeletionSearch } from "./deletion.js";
import { leakedLeasesMin, type ClusterState, type LeaseSurvey, type Observed } from "./state.js";

const leasesSampled = 32;
/** Time for a distant read replica to reach a revision that the voters have. */
const catchUpMs = 1000;
/** The key that `etcdctl endpoint health` reads. */
const healthKey = Buffer.from("health");

/** Converts a failure to its description. */
export function observe<T>(promise: Promise<T>): Promise<Observed<T>> {
  const describe = (error: unknown): string =>
    error instanceof EtcdError
      ? error.message.replace(/^latest balancer error: .*Error while dialing: (.*)"$/, "$1")
      : clientText(error);
  return promise.then(
    (value) => ({ value }),
    (error: unknown) => ({ error: describe(error) }),
  );
}

/** Returns the URL of an endpoint, which may lack a scheme. */
export function urlOf(endpoint: string, { tls }: Pick<EtcdClientOptions, "tls">): string {
  return endpointUrl(endpoint, tls !== undefined).replace(/\/$/, "");
}

/** Interval at which a probe that is still connecting checks whether its attempts are being refused. */
const refusalCheckMs = 500;

export class MemberProbe {
  readonly url: string;
  readonly client: EtcdClient;
  readonly #options: EtcdClientOptions;
  readonly #timeoutMs: number;

  constructor(url: string, options: EtcdClientOptions, timeoutMs: number) {
    this.url = url;
    this.client = new EtcdClient({ ...options, endpoints: [url] });
    this.#options = options;
    this.#timeoutMs = timeoutMs;
  }

  close(): void {
    this.client.close();
  }

  status(): Promise<Observed<StatusResponse>> {
    return observe(this.#call(maintenanceRpc.Status, {}));
  }

  /** Reads the member's own copy of the list, which needs no quorum. */
  async memberList(): Promise<Observed<MemberListResponse>> {
    const list = await observe(this.#call(clusterRpc.MemberList, {}));
    // A gRPC proxy lists itself, without an ID.
    const isProxy = list.value?.members.some(({ ID }) => ID === 0n);
    return isProxy ? { error: `${this.url} is a gRPC proxy; use the endpoint of a member` } : list;
  }

  /** The value is null if the member has no load accounting. */
  load(): Promise<Observed<LoadResponse | null>> {
    return observe(
      this.#call(loadRpc.List, {}).catch((error: unknown) => {
        if (error instanceof EtcdError && error.code === GrpcCode.Unimplemented) return null;
        throw error;
      }),
    );
  }

  leases(): Promise<Observed<LeaseSurvey>> {
    return observe(this.#surveyLeases());
  }

  async #surveyLeases(): Promise<LeaseSurvey> {
    const { leases } = await this.#call(leaseRpc.LeaseLeases, {});
    const count = leases.length;
    const lookups = Array.from({ length: count < leakedLeasesMin ? 0 : leasesSampled }, async (_, i) => {
      const { ID } = leases[Math.floor(((i + Math.random()) * count) / leasesSampled)]!;
      const { keys, grantedTTL } = await this.#call(leaseRpc.LeaseTimeToLive, { ID, keys: true });
      return { id: ID, hasKeys: keys.length > 0, ttl: Number(grantedTTL) };
    });
    // A lease that has ended since it was listed has no TTL.
    return { count, sample: (await Promise.all(lookups)).filter(({ ttl }) => ttl > 0) };
  }

  deletion(status: StatusResponse, compactRevision: number): Promise<ClusterState["deletion"]> {
    const history = { revision: status.header?.revision ?? 0, compactRevision, dbBytes: status.dbSizeInUse };
    return observe(
      new DeletionSearch(this.client, { ...history, timeoutMs: this.#timeoutMs }).run().catch((error: unknown) => {
        if (error instanceof ErrPermissionDenied) return "denied" as const;
        throw error;
      }),
    );
  }

  hash(revision: number): Promise<Observed<HashKVResponse>> {
    const request = (): Promise<HashKVResponse> => this.#call(maintenanceRpc.HashKV, { revision });
    return observe(
      request().catch((error: unknown) => {
        if (error instanceof ErrFutureRevision) return delay(catchUpMs).then(request);
        throw error;
      }),
    );
  }

  /** Returns whether a linearizable read completes. Permissions are checked after a quorum has confirmed the read. */
  hasQuorum(): Promise<Observed<boolean>> {
    const read = this.#call(kvRpc.Range, { key: healthKey, countOnly: true });
    const timeouts: readonly number[] = [GrpcCode.DeadlineExceeded, GrpcCode.Unavailable];
    return observe(
      read.then(
        () => true,
        (error: unknown) => {
          if (error instanceof EtcdError && timeouts.includes(error.code)) return false;
          if (error instanceof ErrPermissionDenied) return true;
          throw error;
        },
      ),
    );
  }

  async metrics(): Promise<Observed<Metrics>> {
    if (this.url.startsWith("unix")) return { error: "/metrics is not read from a Unix socket" };
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<never>((_, reject) => {
      timer = setTimeout(() => reject(new Error("timed out")), Math.min(this.#timeoutMs, 2 ** 31 - 1));
    });
    const text = await observe(Promise.race([fetchMetricsText(this.url, this.#options.tls), timeout]));
    clearTimeout(timer);
    if (text.error !== undefined) return { error: `cannot read /metrics: ${text.error}` };
    const metrics = new Metrics(text.value);
    // A proxy has metrics too, but not those of a member.
    const isMember = metrics.series("etcd_server_id").length > 0;
    return isMember ? { value: metrics } : { error: `${this.url} does not serve a member's /metrics` };
  }

  /**
   * The client authenticates when a call requires it, so that calls that need no user work without a quorum. A failure
   * is a finding, so it is not retried.
   */
  async #call<Request, Response>(method: Method<Request, Response>, request: Request): Promise<Response> {
    const deadline = performance.now() + this.#timeoutMs;
    await this.#connect(deadline);
    return this.client.invoke(method, request, { deadline, isRepeatable: false });
  }

  /** A silent member gets the whole timeout, which may be long. One that refuses connections does not need it. */
  async #connect(deadline: number): Promise<void> {
    for (;;) {
      const checkAt = Math.min(deadline, performance.now() + refusalCheckMs);
      try {
        return await this.client.connect({ deadline: checkAt });
      } catch (error) {
        const isPending = error instanceof DeadlineError && !error.dialError.endsWith("connection refused");
        if (!isPending || checkAt === deadline) throw error;
      }
    }
  }
}
