/** Combines the members' load reports, for doctor, top and the console. All names in the result are escaped. */
import { bytesText } from "../../platform/base/index.js";
import type { LoadClient, LoadPrefix, LoadResponse } from "../../proto/index.js";
import { printable, textOf } from "../cli/index.js";

const titles = {
  requests: "requests/s",
  "bytes-written": "written/s",
  "bytes-returned": "returned/s",
  "keys-scanned": "keys scanned/s",
  watches: "open watches",
  leases: "leases held",
  "watches-created": "new watches/s",
  "leased-puts": "leased puts/s",
};
/** Share of a measure below which a key is not named. Under an even load, the samples would name arbitrary keys. */
const keyShareMin = 0.05;

export type Measure = keyof typeof titles;

export interface LoadRow {
  readonly name: string;
  /** A rate per second, except for watches and leases. */
  readonly amount: number;
  readonly amountText: string;
  readonly share: number;
  /** The prefix that accounts for most of a client's amount, or "". */
  readonly prefix: string;
}

interface LoadTable {
  readonly measure: Measure;
  readonly title: string;
  /** The heaviest first. */
  readonly clients: readonly LoadRow[];
  readonly prefixes: readonly LoadRow[];
  readonly keys: readonly LoadRow[];
}

/** Returns a table for each measure that has any load. */
export function loadTables(reports: readonly LoadResponse[]): LoadTable[] {
  return (Object.keys(titles) as Measure[])
    .map((measure) => loadTable(reports, measure))
    .filter(({ clients, prefixes }) => clients.length + prefixes.length > 0);
}

export function loadTable(reports: readonly LoadResponse[], measure: Measure): LoadTable {
  const title = titles[measure];
  const isRate = title.endsWith("/s");
  const clients = new Map<string, LoadClient[]>();
  const prefixes = new Map<string, number>();
  const keys = new Map<string, number>();
  let total = 0;
  // Several endpoints may lead to one member.
  for (const { rankings, windowMs } of new Map(reports.map((each) => [each.header?.memberId, each])).values()) {
    const ranking = rankings.find((each) => each.measure === measure);
    if (ranking === undefined) continue;
    const scale = isRate ? 1000 / Math.max(1000, windowMs) : 1;
    total += scale * ranking.total;
    for (const client of ranking.clients) {
      const key = clientName({ ...client, port: "" });
      clients.set(key, [...(clients.get(key) ?? []), { ...client, amount: scale * client.amount }]);
    }
    const addTo = (sums: Map<string, number>, { prefix, amount }: LoadPrefix): void => {
      const name = printable(textOf(prefix)) || "(no prefix)";
      sums.set(name, (sums.get(name) ?? 0) + scale * amount);
    };
    for (const each of ranking.prefixes) addTo(prefixes, each);
    for (const each of ranking.keys) addTo(keys, each);
  }
  const rowOf = (name: string, amount: number, prefix = ""): LoadRow => {
    const amountText = measure.startsWith("bytes")
      ? bytesText(Math.round(amount))
      : amount < 0.1
        ? "<0.1"
        : amount.toFixed(isRate && amount < 10 ? 1 : 0);
    return { name, amount, amountText, share: amount / total, prefix };
  };
  const clientRows = [...clients.values()].map((parts) => {
    const largest = parts.sort(byAmount)[0]!;
    return rowOf(
      clientName(largest),
      parts.reduce((sum, { amount }) => sum + amount, 0),
      printable(textOf(largest.prefix)),
    );
  });
  const rowsOf = (sums: Map<string, number>): LoadRow[] => [...sums].map((pair) => rowOf(...pair)).sort(byAmount);
  return {
    measure,
    title,
    clients: clientRows.sort(byAmount),
    prefixes: rowsOf(prefixes),
    keys: rowsOf(keys).filter(({ share }) => share >= keyShareMin),
  };
}

const byAmount = (a: { amount: number }, b: { amount: number }): number => b.amount - a.amount;

/** The user agent is last and in parentheses, because a client can choose one that imitates the other parts. */
function clientName({ user, certificateName, address, port, userAgent }: LoadClient): string {
  const parts = [
    port === "" ? address : `${address}:${port}`,
    user && `user=${user}`,
    certificateName !== user && certificateName && `cert=${certificateName}`,
    userAgent && `(${userAgent})`,
  ];
  return printable(parts.filter(Boolean).join(" "));
}
