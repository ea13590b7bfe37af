/**
 * Proxy registration and discovery. While it runs, each proxy stores its address under --resolver-prefix, in the format
 * of clientv3's naming/endpoints. MemberList returns all registered proxies to clients.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Logger } from "../../../platform/base/index.js";
import { LeaseSession, Watch, type EtcdClient } from "../../../client/index.js";
import { EventType, kvRpc, type KeyValue } from "../../../proto/index.js";

export interface Registration {
  /** Key prefix. If empty, the proxy neither registers itself nor discovers others. */
  readonly prefix: string;
  readonly address: string;
  readonly ttlSeconds: number;
  readonly hostname: string;
}

interface KnownProxy {
  readonly name: string;
  readonly address: string;
}

/** Delay between attempts when the cluster is unavailable. */
const retryDelayMs = 1000;

/** A record in the format of clientv3's naming/endpoints. */
interface Endpoint {
  readonly Addr?: string;
  readonly Metadata?: unknown;
}

export class ProxyRegistry {
  readonly #client: EtcdClient;
  readonly #registration: Registration;
  readonly #logger: Logger;
  readonly #known = new Map<string, KnownProxy>();

  constructor(client: EtcdClient, registration: Registration, logger: Logger) {
    this.#client = client;
    this.#registration = registration;
    this.#logger = logger;
  }

  get known(): readonly KnownProxy[] {
    return [...this.#known.values()];
  }

  /** Registers this proxy and tracks the others until the process exits. */
  start(): void {
    void this.#repeat("failed to create a session", () => this.#register());
    void this.#repeat("failed to establish endpoint watch", () => this.#follow());
  }

  async #repeat(failure: string, body: () => Promise<void>): Promise<never> {
    for (;;) {
      await body().catch((error: unknown) => this.#logger.warn(failure, { error }));
      await delay(retryDelayMs);
    }
  }

  /** Registers this proxy under a lease. Returns when the lease has ended. */
  async #register(): Promise<void> {
    const { prefix, address, ttlSeconds, hostname } = this.#registration;
    const session = await LeaseSession.open(this.#client, ttlSeconds);
    const endpoint = { Op: 0, Addr: address, Metadata: JSON.stringify({ name: hostname }) };
    const put = {
      key: Buffer.from(`${prefix}/${address}`),
      value: Buffer.from(JSON.stringify(endpoint)),
      lease: session.id,
    };
    try {
      await this.#client.invoke(kvRpc.Put, put);
    } catch (error) {
      session.abandon();
      throw error;
    }
    this.#logger.info("registered session with lease", { addr: address, "lease-ttl": ttlSeconds });
    await session.ended;
    this.#logger.warn("session expired; possible network partition or server restart");
    this.#logger.warn("creating a new session to rejoin");
  }

  async #follow(): Promise<void> {
    const prefix = Buffer.from(`${this.#registration.prefix}/`);
    // "0" is the character after "/", so this range covers the prefix.
    const span = { key: prefix, rangeEnd: Buffer.from(`${this.#registration.prefix}0`) };
    const { kvs, header } = await this.#client.invoke(kvRpc.Range, { ...span, serializable: true });
    this.#known.clear();
    for (const kv of kvs) this.#addProxy(kv);
    const startRevision = (header?.revision ?? 0) + 1;
    for await (const { events } of new Watch(this.#client, { ...span, startRevision }).responses()) {
      for (const { type, kv } of events) {
        if (kv === undefined) continue;
        if (type === EventType.DELETE) this.#known.delete(textOf(kv.key));
        else this.#addProxy(kv);
      }
    }
  }

  #addProxy({ key, value }: KeyValue): void {
    try {
      const { Addr: address = "", Metadata } = JSON.parse(textOf(value)) as Endpoint;
      const { name = "" } = JSON.parse(String(Metadata)) as { name?: string };
      this.#known.set(textOf(key), { name, address });
    } catch (error) {
      this.#logger.warn("unmarshal endpoint update failed", { key: textOf(key), error });
    }
  }
}

const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString();
