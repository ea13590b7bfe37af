/** The table of the calls in protocol.ts, and the rule that writes need `allowWrites`. */
import { UnavailableError } from "../../../client/library/index.js";
import type { Calls, ChangeBatch, ResponseOf, Settings } from "../protocol.js";
import { access } from "./access.js";
import { changes } from "./changes.js";
import { Connection, type ClusterOptions, type Context } from "./connection.js";
import { RequestError } from "./failure.js";
import type { Fields } from "./fields.js";
import { children, search, sizes } from "./keys.js";
import { lease, leases } from "./leases.js";
import { Monitor } from "./monitor.js";
import { compactOutcome, outcome } from "./outcome.js";
import { revertPrefix } from "./revert-prefix.js";
import { diff, history, source, value } from "./values.js";
import { compact, countPrefix, deleteKey, deletePrefix, put, revert, revision } from "./writes.js";

type Handler<Response> = (context: Context, fields: Fields) => Promise<Response>;
type Handlers = { readonly [Name in keyof Calls]?: Handler<ResponseOf<Name>> };

const tableOf = (handlers: Handlers): ReadonlyMap<string, Handler<unknown>> => new Map(Object.entries(handlers));

const reads = tableOf({
  children,
  sizes,
  search,
  value,
  source,
  history,
  diff,
  leases,
  lease,
  access,
  revision,
  countPrefix,
  outcome,
  compactOutcome,
});
const writes = tableOf({ put, revert, delete: deleteKey, deletePrefix, revertPrefix, compact });

export class Api {
  readonly #options: ClusterOptions;
  readonly #connection: Connection;
  readonly #monitor: Monitor;

  constructor(options: ClusterOptions) {
    this.#options = options;
    this.#connection = new Connection(options);
    this.#monitor = new Monitor(options);
  }

  /** Returns why the cluster is unavailable, or null. Rejects on any other failure, such as a wrong password. */
  async connect(): Promise<string | null> {
    try {
      await this.#connection.client();
      return null;
    } catch (error) {
      if (error instanceof UnavailableError) return error.message;
      throw error;
    }
  }

  async call(name: string, fields: Fields, signal: AbortSignal): Promise<unknown> {
    if (name === "settings") return this.#settings();
    if (name === "overview") return this.#monitor.overview(fields.flag("thorough"));
    if (name === "clients") return this.#monitor.clients();
    if (writes.has(name) && !this.#options.allowWrites)
      throw new RequestError("denied", "The console is read-only. Start it with --allow-writes.");
    const handler = reads.get(name) ?? writes.get(name);
    if (handler === undefined) throw new RequestError("invalid", "There is no such call.");
    const serializable = reads.has(name) && this.#monitor.isQuorumLost;
    const response = await handler(await this.#connection.context({ signal, serializable }), fields);
    if (["deletePrefix", "revertPrefix", "compact"].includes(name)) this.#monitor.forgetSizes();
    return response;
  }

  async *changes(fields: Fields, signal: AbortSignal): AsyncGenerator<ChangeBatch> {
    yield* changes(await this.#connection.context({ signal, serializable: false }), fields);
  }

  close(): Promise<void> {
    this.#monitor.close();
    return this.#connection.close();
  }

  #settings(): Settings {
    const { client, allowWrites, separator } = this.#options;
    return { endpoints: client.endpoints, user: client.user?.name ?? null, allowWrites, separator };
  }
}
