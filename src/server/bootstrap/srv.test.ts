/** Tests DNS SRV discovery against a small local DNS server. */
import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { after, test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { loadConfig, type Config } from "../../platform/config/index.js";
import { StartupResolver } from "./peer-url-match.js";
import { clusterFromDns } from "./srv.js";

const srvType = 33;
/** The DNS zone: the ports and targets of SRV records by name, followed by the addresses by name. */
const services: Readonly<Record<string, readonly (readonly [number, string])[]>> = {
  "_etcd-server._tcp.example.com": [
    [2380, "one.example.com"],
    [2380, "two.example.com"],
    [2380, "gone.example.com"],
  ],
  "_etcd-server-blue._tcp.example.com": [[2381, "one.example.com"]],
};
const addresses: Readonly<Record<string, readonly number[]>> = {
  "one.example.com": [10, 0, 0, 1],
  "two.example.com": [10, 0, 0, 2],
};

const labels = (name: string): Buffer =>
  Buffer.concat([
    ...name.split(".").map((label) => Buffer.from(`${String.fromCharCode(label.length)}${label}`)),
    Buffer.alloc(1),
  ]);
const uint16 = (...values: number[]): Buffer => Buffer.from(values.flatMap((value) => [value >> 8, value & 0xff]));

/** Builds the DNS response to a query for one name (RFC 1035, section 4). */
function dnsResponse(question: Buffer): Buffer {
  const names: string[] = [];
  let at = 12;
  for (; question[at] !== 0; at += question[at]! + 1)
    names.push(question.subarray(at + 1, at + 1 + question[at]!).toString());
  const name = names.join(".").toLowerCase();
  const isSrv = question.readUInt16BE(at + 1) === srvType;
  const records = isSrv
    ? (services[name] ?? []).map(([port, target]) => Buffer.concat([uint16(0, 0, port), labels(target)]))
    : name in addresses
      ? [Buffer.from(addresses[name]!)]
      : [];
  const answers = records.map((data) =>
    // The name is a pointer to the one in the question. Class IN, TTL 60 seconds.
    Buffer.concat([uint16(0xc00c, isSrv ? srvType : 1, 1, 0, 60, data.length), data]),
  );
  const isKnown = records.length > 0;
  const head = Buffer.concat([question.subarray(0, 2), uint16(isKnown ? 0x8180 : 0x8183, 1, answers.length, 0, 0)]);
  return Buffer.concat([head, question.subarray(12, at + 5), ...answers]);
}

const server = createSocket("udp4");
server.on("message", (question, from) => server.send(dnsResponse(question), from.port, from.address));
server.bind(0, "127.0.0.1");
await once(server, "listening");
after(() => server.close());

const resolver = new Resolver();
resolver.setServers([`127.0.0.1:${server.address().port}`]);

function discover(
  memberConfig: Config,
  resolve = (host: string) => resolver.resolve4(host),
  waitMs = 0,
): Promise<string> {
  const names = new StartupResolver(silentLogger, resolve, waitMs);
  return clusterFromDns({
    config: memberConfig,
    logger: silentLogger,
    names,
    srv: (name) => resolver.resolveSrv(name),
  });
}

function config(...args: string[]): Config {
  const loaded = loadConfig(["--name=n1", "--discovery-srv=example.com", ...args], {});
  assert.equal(loaded.kind, "config");
  return (loaded as { config: Config }).config;
}

test("builds the cluster from SRV records: names this member, numbers its peers, omits unresolvable hosts", async () => {
  const own = config("--initial-advertise-peer-urls=http://one.example.com:2380");
  assert.equal(await discover(own), "n1=http://one.example.com:2380,0=http://two.example.com:2380");
  const blue = config("--initial-advertise-peer-urls=http://one.example.com:2381", "--discovery-srv-name=blue");
  assert.equal(await discover(blue), "n1=http://one.example.com:2381");
});

test("rejects a member that no record lists, and a domain without records", async () => {
  const unlisted = config("--initial-advertise-peer-urls=http://two.example.com:9");
  await assert.rejects(discover(unlisted), /cannot find local etcd member "n1" in SRV records/);
  const none = config("--initial-advertise-peer-urls=http://one.example.com:2380", "--discovery-srv-name=red");
  await assert.rejects(discover(none), /error querying DNS SRV records for _etcd-server-ssl-red/);
});

test("waits for a target that resolves late, and finds this member by any of its addresses", async () => {
  let misses = 0;
  const resolve = async (host: string): Promise<string[]> => {
    if (host === "10.0.0.2") return [host];
    if (host === "gone.example.com" && misses++ > 0) return ["10.0.0.3"];
    return [`fd00::${host.charCodeAt(0)}`, ...(await resolver.resolve4(host))];
  };
  assert.equal(
    await discover(config("--initial-advertise-peer-urls=http://10.0.0.2:2380"), resolve, 600_000),
    "0=http://one.example.com:2380,n1=http://two.example.com:2380,1=http://gone.example.com:2380",
  );
});
