/** The notation of srv.table.txt. */
import { columnsOf } from "../../platform/base/table.test-support.js";

export const addresses: Readonly<Record<string, string>> = {
  "a.test": "127.0.0.1",
  "alias.test": "127.0.0.1",
  "b.test": "127.0.0.2",
  "c.test": "127.0.0.3",
};

/** Returns a row's flags, and its SRV records by name. */
export function srvCaseOf(input: string): { flags: string[]; srv: Record<string, { host: string; port: number }[]> } {
  const [[urls, ...flags] = [], ...services] = columnsOf(input);
  const recordOf = (target: string) => ({ host: `${target.split(":")[0]}.test`, port: Number(target.split(":")[1]) });
  return {
    flags: ["--name=me", "--discovery-srv=test", `--initial-advertise-peer-urls=${urls}`, ...flags],
    srv: Object.fromEntries(services.map(([name, ...targets]) => [`_etcd-${name}._tcp.test`, targets.map(recordOf)])),
  };
}
