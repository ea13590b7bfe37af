/**
 * Checks that all responses of one member come from one store that only moves forward. It uses a single connection and
 * no retries, because a client library would hide which connection a response came from.
 */
import { base64, type JsonObject } from "../../support/index.js";
import { outageMs, type Attempt, type Period } from "./outcome.js";

export interface Endpoint {
  /** Increases when a call opens a new connection, before `call` returns. */
  readonly connectionCount: number;
  call(path: string, request: JsonObject, token: string | undefined): Promise<JsonObject>;
}

export const password = "secret";
/** The user whose role is revoked during the first fault. */
export const guest = "guest";

/** When the guest's revocation was acknowledged, and the revision of a later write. */
export interface Revocation {
  readonly atMs: number;
  readonly revision: number;
}

export const storeOperations = ["put", "serializable read", "paged list", "login"] as const;
type Operation = (typeof storeOperations)[number];

export interface StoreOutcome {
  /** Descriptions of the responses that no timing can explain. */
  readonly wrongResults: readonly string[];
  /** The longest time after a write at which a serializable read still missed it. */
  readonly staleMs: number;
  /** The longest time after the revocation at which the guest could still read. */
  readonly revokedMs: number;
  /** When the revocation was acknowledged, from the start of the period. 0 if there was none. */
  readonly revokedAtMs: number;
  /** In the order of `storeOperations`. */
  readonly outagesMs: readonly number[];
}

interface Read {
  readonly sentMs: number;
  readonly revision: number;
}

/** The clients keep writing the keys in this range. */
const listed = { key: base64("own/"), range_end: base64("own0"), limit: "5" };
const serializableRead = { key: base64("probe"), serializable: true };
const invalidToken = "invalid auth token";

export const revisionOf = ({ header }: JsonObject): number => Number((header as JsonObject)["revision"]);

export class StoreProbe {
  readonly #endpoint: Endpoint;
  readonly #hasPasswords: boolean;
  readonly #attempts: Attempt[] = [];
  readonly #wrongResults: string[] = [];
  /** The successful serializable reads of each user. */
  readonly #reads: Record<"root" | typeof guest, Read[]> = { root: [], guest: [] };
  readonly #tokens = new Map<string, { readonly token: string; readonly connection: number }>();
  /** The highest revision in a response, by connection. */
  readonly #revisions = new Map<number, number>();

  constructor(endpoint: Endpoint, hasPasswords: boolean) {
    this.#endpoint = endpoint;
    this.#hasPasswords = hasPasswords;
  }

  /** Whether each operation has succeeded at least once. */
  get isReady(): boolean {
    const succeeded = new Set(this.#attempts.filter(({ response }) => response).map(({ method }) => method));
    const hasGuestRead = !this.#hasPasswords || this.#reads.guest.length > 0;
    return hasGuestRead && succeeded.size > 0 && this.#attempts.every(({ method }) => succeeded.has(method));
  }

  /** Runs each operation once, concurrently. Never rejects. */
  async round(): Promise<void> {
    await Promise.allSettled([
      this.#attempt("put", this.#call("KV/Put", { key: serializableRead.key })),
      this.#attempt("serializable read", this.#read("root")),
      this.#attempt("paged list", this.#list()),
      ...(this.#hasPasswords
        ? [
            this.#attempt("login", this.#login("root")),
            this.#tokens.has(guest) ? this.#read(guest) : this.#login(guest),
          ]
        : []),
    ]);
  }

  outcome({ startMs, endMs, writes }: Period, revocation: Revocation | undefined): StoreOutcome {
    const { atMs: revokedAtMs = Infinity, revision: revokedRevision = Infinity } = revocation ?? {};
    const forbidden = this.#reads.guest.filter(({ revision }) => revision >= revokedRevision);
    const ageMs = ({ sentMs, revision }: Read): number =>
      sentMs - (writes.find((write) => write.revision > revision)?.atMs ?? sentMs);
    const attempts = this.#attempts.filter(({ sentMs }) => sentMs >= startMs);
    return {
      wrongResults: [
        ...this.#wrongResults,
        ...forbidden.map(({ revision }) => `a revoked user read revision ${revision}`),
      ],
      staleMs: Math.round(Math.max(0, ...this.#reads.root.map(ageMs))),
      revokedMs: Math.round(Math.max(0, ...this.#reads.guest.map(({ sentMs }) => sentMs - revokedAtMs))),
      revokedAtMs: revocation === undefined ? 0 : Math.round(revocation.atMs - startMs),
      outagesMs: storeOperations.map((name) =>
        outageMs(
          attempts.filter(({ method }) => method === name),
          endMs,
        ),
      ),
    };
  }

  async #attempt(method: Operation, done: Promise<unknown>): Promise<void> {
    const attempt: Attempt = { method, sentMs: performance.now() };
    this.#attempts.push(attempt);
    await done;
    attempt.response = { atMs: performance.now() };
  }

  async #read(user: "root" | typeof guest): Promise<void> {
    const sentMs = performance.now();
    const revision = revisionOf(await this.#call("KV/Range", serializableRead, user));
    this.#reads[user].push({ sentMs, revision });
  }

  async #login(name: "root" | typeof guest): Promise<void> {
    const pending = this.#call("Auth/Authenticate", { name, password }, "");
    const connection = this.#endpoint.connectionCount;
    this.#tokens.set(name, { token: String((await pending)["token"]), connection });
    await this.#read(name);
  }

  /** Continues at the revision of the first page. Every second page is serializable. */
  async #list(): Promise<void> {
    let page = await this.#call("KV/Range", listed);
    const [revision, count] = [revisionOf(page), Number(page["count"] ?? 0)];
    const kvs: JsonObject[] = [];
    for (let serializable = true; ; serializable = !serializable) {
      kvs.push(...((page["kvs"] ?? []) as JsonObject[]));
      if (page["more"] !== true) break;
      const key = base64(`${Buffer.from(String(kvs.at(-1)!["key"]), "base64").toString()}\0`);
      page = await this.#call("KV/Range", { ...listed, key, revision: String(revision), serializable });
    }
    if (kvs.length !== count || kvs.some((kv) => Number(kv["mod_revision"]) > revision))
      this.#wrongResults.push(`the pages of a list are not all from revision ${revision}`);
  }

  /** Makes a call, and checks its result against the responses that its connection had delivered before. */
  async #call(path: string, request: JsonObject, user = "root"): Promise<JsonObject> {
    const login = this.#tokens.get(user);
    const pending = this.#endpoint.call(path, request, login?.token);
    const connection = this.#endpoint.connectionCount;
    const known = this.#revisions.get(connection) ?? 0;
    const response = await pending.catch((error: Error) => {
      // A member that has restarted may be behind, and may have forgotten its tokens.
      const hasRevision = request["serializable"] !== true || Number(request["revision"]) <= known;
      const isTokenRejected = error.message.includes(invalidToken);
      if (isTokenRejected && this.#tokens.get(user) === login) this.#tokens.delete(user);
      if (isTokenRejected ? login?.connection === connection : hasRevision && error.message.includes("future revision"))
        this.#wrongResults.push(error.message);
      throw error;
    });
    const revision = revisionOf(response);
    if (revision < known) this.#wrongResults.push(`${path}: the revision went back from ${known} to ${revision}`);
    this.#revisions.set(connection, Math.max(revision, this.#revisions.get(connection) ?? 0));
    return response;
  }
}
