/** The totals of one measure by client, by prefix and by key, in bounded memory. */
import { heaviestOf, HeavyHitters } from "../../platform/base/index.js";
import type { LoadRankingInit } from "../../proto/index.js";
import type { Subject } from "./subjects.js";

const keysMax = 256;
const listedMax = 20;

/** A connection. A client keeps its identity when it reconnects from another port. */
export interface Source {
  /** The user, certificate name, address and user agent as a JSON array, which contains no line break. */
  readonly client: string;
  readonly port: string;
}

export class Ranking {
  readonly #clients = new HeavyHitters<string>(keysMax);
  readonly #prefixes = new HeavyHitters<string>(keysMax);
  readonly #keys = new HeavyHitters<string>(keysMax);
  /** The keys of these two are a client, a line break, and a port or prefix. */
  readonly #clientPorts = new HeavyHitters<string>(keysMax);
  readonly #clientPrefixes = new HeavyHitters<string>(keysMax);

  /** `keyAmount` is the part of `amount` that is known to concern the key. */
  add({ client, port }: Source, { prefix, key }: Subject, amount: number, keyAmount = amount): void {
    if (amount === 0) return;
    this.#clients.add(client, amount);
    this.#clientPorts.add(`${client}\n${port}`, amount);
    if (key !== null) this.#keys.add(key, keyAmount);
    if (prefix === null) return;
    this.#prefixes.add(prefix, amount);
    this.#clientPrefixes.add(`${client}\n${prefix}`, amount);
  }

  /** Returns the heaviest clients, prefixes and keys of the sum of `parts`. */
  static report(measure: string, parts: readonly Ranking[]): LoadRankingInit {
    const ports = heaviestOf(parts.map((part) => part.#clientPorts));
    const clientPrefixes = heaviestOf(parts.map((part) => part.#clientPrefixes));
    const clients = heaviestOf(parts.map((part) => part.#clients))
      .slice(0, listedMax)
      .map(([client, amount]) => {
        const [user, certificateName, address, userAgent] = JSON.parse(client) as [string, string, string, string];
        const majorityOf = (pairs: typeof ports): string =>
          pairs.find(([key, share]) => share > amount / 2 && key.startsWith(client))?.[0].slice(client.length + 1) ??
          "";
        const prefix = Buffer.from(majorityOf(clientPrefixes), "latin1");
        return {
          user,
          certificateName,
          address,
          userAgent,
          amount: Math.round(amount),
          port: majorityOf(ports),
          prefix,
        };
      });
    const listed = (tables: HeavyHitters<string>[]) =>
      heaviestOf(tables)
        .slice(0, listedMax)
        .map(([prefix, amount]) => ({ prefix: Buffer.from(prefix, "latin1"), amount: Math.round(amount) }));
    const total = Math.round(parts.reduce((sum, part) => sum + part.#clients.total, 0));
    const [prefixes, keys] = [listed(parts.map((part) => part.#prefixes)), listed(parts.map((part) => part.#keys))];
    return { measure, total, clients, prefixes, keys };
  }
}
