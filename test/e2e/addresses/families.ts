/** Connects each dialer to filtered.test, whose IPv6 addresses come first and drop all packets. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { addressesOf } from "../../../src/platform/base/index.js";
import { fetchText, GrpcClient } from "../../../src/client/index.js";
import { connect } from "../../../src/client/library/index.js";
import { leaseRpc } from "../../../src/proto/index.js";
import { hangMs, ourBinaries, until } from "../../support/index.js";
import { authority, healthyEndpoints, launch, startCluster } from "./network.js";

const { etcd, etcdctl, etcdutl } = ourBinaries;
assert.equal((await lookup("filtered.test")).family, 6);
assert.equal((await addressesOf("filtered.test"))[1], "192.0.2.1");

const members = await startCluster([
  [etcd, "https://filtered.test:3000"],
  [etcd, "https://filtered.test:3001"],
  [etcd, "http://filtered.test:3002"],
]);

// Followers forward these calls to the leader, on connections of their own.
for (const port of [2000, 2001, 2002]) {
  const client = new GrpcClient(`filtered.test:${port}`, hangMs);
  const isForwarded = async (): Promise<boolean> => (await client.invoke(leaseRpc.LeaseTimeToLive, { ID: 1n })).TTL < 0;
  await until(() => isForwarded().catch(() => false), "the leader's response");
  client.close();
}

const ca = authority.certificate;
for (const [endpoint, tls] of [["http://filtered.test:2000"], ["https://filtered.test:2100", { ca }]] as const) {
  assert.deepEqual(await healthyEndpoints(etcdctl, [endpoint], [`--cacert=${authority.certFile}`]), [endpoint]);
  assert.match(await fetchText(endpoint, "/version", tls), /etcdserver/);
  const client = await connect({ endpoints: endpoint, timeoutMs: hangMs, ...(tls && { tls }) });
  await client.get("key");
  await client.close();
}

for (const command of ["gateway", "grpc-proxy"]) {
  const proxy = launch(etcd, command, "start", "--endpoints=filtered.test:2000", "--listen-addr=127.0.0.1:4000");
  assert.deepEqual(await healthyEndpoints(etcdctl, [":4000"]), [":4000"]);
  await proxy.kill();
}

const bucket = createServer().listen(9000, "192.0.2.1");
const env = {
  PATH: process.env["PATH"],
  AWS_ENDPOINT_URL: "http://filtered.test:9000",
  AWS_REGION: "test",
  AWS_ACCESS_KEY_ID: "test",
  AWS_SECRET_ACCESS_KEY: "test",
};
const listing = spawn(etcdutl, ["snapshot", "list", "s3://bucket"], { env, stdio: "inherit" });
assert.ok(await Promise.race([once(bucket, "request"), once(listing, "exit").then(() => false)]), "no request to S3");
listing.kill("SIGKILL");
bucket.close();

// The IPv6 address of late.test responds only after its IPv4 address, which never does, has been dialed.
const client = new GrpcClient("late.test:2000", hangMs);
const response = client.invoke(leaseRpc.LeaseLeases, {});
await until(() => readFileSync("/proc/net/tcp", "latin1").includes(" 020200C0:"), "an attempt on 192.0.2.2");
execFileSync("ip", ["address", "add", "2001:db8::2/64", "dev", "cable0", "nodad"]);
await response;
client.close();

await Promise.all(members.map((member) => member.kill()));
