/** Tests DNS SRV discovery with a fake resolver. test/e2e/discovery.test.ts uses a DNS server. */
import assert from "node:assert/strict";
import { isIP } from "node:net";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { checkTable } from "../../platform/base/table.test-support.js";
import { loadConfig } from "../../platform/config/index.js";
import { BootstrapError } from "./bootstrap.js";
import { StartupResolver } from "./peer-url-match.js";
import { clusterFromDns } from "./srv.js";
import { addresses, srvCaseOf } from "./srv.test-support.js";

/** Returns the result for a row. The first lookup of the name `late` times out. */
function discover(input: string, { logger = silentLogger, late = "", waitMs = 0 } = {}): Promise<string> {
  const { flags, srv: records } = srvCaseOf(input);
  const loaded = loadConfig(flags, {});
  assert.ok(loaded.kind === "config");
  const failing = new Set([late]);
  const lookUp = <T>(zone: Readonly<Record<string, T>>, name: string): T => {
    if (failing.delete(name)) throw Object.assign(new Error("timeout"), { code: "ETIMEOUT" });
    if (zone[name] === undefined) throw Object.assign(new Error(`NXDOMAIN(${name})`), { code: "ENOTFOUND" });
    return zone[name];
  };
  // Every name also has an address that it shares with no other.
  const resolve = async (host: string) =>
    isIP(host) ? [host] : [`fd00::${Object.keys(addresses).indexOf(host)}`, lookUp(addresses, host)];
  return clusterFromDns({
    config: loaded.config,
    logger,
    names: new StartupResolver(logger, resolve, waitMs),
    // A target may or may not end with a dot.
    srv: async (name) => lookUp(records, name).map(({ host, port }, i) => ({ name: i % 2 ? `${host}.` : host, port })),
  }).catch((error: unknown) => {
    if (error instanceof BootstrapError) return error.message;
    throw error;
  });
}

test("builds the cluster from SRV records as in the table", () => checkTable("server/bootstrap/srv", discover));

const twoMembers = "http://alias.test:1 | server a:1 b:1";
const found = ["me=http://a.test:1", "0=http://b.test:1"];

test("retries the lookup of a service, a target or its own host, but not of a service that does not exist", async () => {
  const check = async (late: string): Promise<void> => {
    const logger = {
      ...silentLogger,
      warn: (_: string, fields?: object) => assert.match(JSON.stringify(fields), /timeout/),
    };
    assert.equal(await discover(twoMembers, { logger, late, waitMs: 600_000 }), found.join(), late);
  };
  await Promise.all(["_etcd-server._tcp.test", "b.test", "alias.test"].map(check));
});

test("uses one service if the lookup of the other still fails at the deadline", async () => {
  assert.equal(await discover(twoMembers, { late: "_etcd-server-ssl._tcp.test" }), found.join());
});

test("logs what each service lists", async () => {
  const lines: unknown[] = [];
  await discover(twoMembers, { logger: { ...silentLogger, info: (...line) => void lines.push(line) } });
  const service = (scheme: string, name: string, outcome: object) => [
    `get cluster for ${name} SRV`,
    { "service-scheme": scheme, "service-name": name, "discovery-srv": "test", ...outcome },
  ];
  assert.deepEqual(lines, [
    service("https", "etcd-server-ssl", { "found-cluster": [], error: "NXDOMAIN(_etcd-server-ssl._tcp.test)" }),
    service("http", "etcd-server", { "found-cluster": found }),
    ...found.map((node) => ["got bootstrap from DNS for etcd-server", { node }]),
  ]);
});
