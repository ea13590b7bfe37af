/** Makes the calls of a load through the client library, which fails over and retries by itself. */
import { connect, OutcomeUnknownError, UnavailableError } from "../../../src/client/library/index.js";
import type { Client, Entry } from "../../../src/client/library/index.js";
import { hangMs } from "../../support/index.js";
import type { HistoryEvent, KeyState } from "../history.js";
import type { Call, CallResponse, ClientLibrary } from "./call.js";

const callTimeoutMs = 8_000;

const stateOf = ({ key, value, createRevision, modRevision, version }: Entry<string>): KeyState => ({
  key,
  value,
  create: createRevision,
  mod: modRevision,
  version,
});

export class LibraryCalls implements ClientLibrary {
  readonly events: HistoryEvent[] = [];
  readonly #client: Promise<Client>;
  readonly #watching: Promise<void>;
  #watchError: Error | undefined;

  constructor(ports: readonly number[]) {
    this.#client = connect({ endpoints: ports.map((port) => `127.0.0.1:${port}`), timeoutMs: hangMs });
    this.#watching = this.#watch().catch((error: Error) => void (this.#watchError = error));
  }

  get watchedRevision(): number {
    if (this.#watchError !== undefined) throw this.#watchError;
    return this.events.at(-1)?.revision ?? 1;
  }

  /** Returns "unknown" or "not executed" as the library reports it. The checker holds it to that. */
  async send(call: Call): Promise<CallResponse | "unknown" | "not executed"> {
    const client = await this.#client;
    try {
      return await (call.changes.length === 0 ? read(client, call) : write(client, call));
    } catch (error) {
      if (error instanceof OutcomeUnknownError) return "unknown";
      if (error instanceof UnavailableError || (error as Error).message.includes("space exceeded"))
        return outcomeOf(error);
      throw error;
    }
  }

  async close(): Promise<void> {
    await (await this.#client).close();
    await this.#watching;
  }

  async #watch(): Promise<void> {
    for await (const events of (await this.#client).watch({ from: 1, previous: true })) {
      for (const { revision, key, entry, previous } of events)
        this.events.push({ revision, key, state: entry && stateOf(entry), previous: previous && stateOf(previous) });
    }
  }
}

/** The write that exceeds the quota may be applied and still be rejected. */
const outcomeOf = (error: unknown): "unknown" | "not executed" =>
  error instanceof UnavailableError ? "not executed" : "unknown";

async function read(client: Client, { reads, isSerializable }: Call): Promise<CallResponse> {
  const range = reads!.isPrefix ? { prefix: reads!.key } : { start: reads!.key, end: `${reads!.key}\0` };
  const listing = client.list({ ...range, pageSize: 10, serializable: isSerializable, timeoutMs: callTimeoutMs });
  const found = (await listing.toArray()).map(stateOf);
  return { revision: listing.revision, hasChanged: false, found };
}

async function write(client: Client, { changes, guard, reads }: Call): Promise<CallResponse> {
  const options = { timeoutMs: callTimeoutMs };
  const [first] = changes;
  if (changes.length === 1 && guard === null && first?.kind === "put")
    return { revision: await client.put(first.key, first.value, options), hasChanged: true, found: null };
  const transaction = client.atomic();
  if (guard !== null) transaction.check({ key: guard.key, modRevision: guard.revision });
  // `delete()` does not return a revision.
  else if (first?.kind === "delete") transaction.check({ key: first.key, exists: true });
  for (const change of changes) {
    if (change.kind === "put") transaction.put(change.key, change.value);
    else transaction.delete(change.key);
  }
  const complete = reads === null ? transaction : transaction.otherwise().get(reads.key);
  const { ok, revision, entries } = await complete.commit(options);
  const found = ok || reads === null ? null : entries.flatMap((entry) => (entry === undefined ? [] : [stateOf(entry)]));
  return { revision, hasChanged: ok, found };
}
