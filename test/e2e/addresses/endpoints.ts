/**
 * Generates endpoints, and finds those at which the reference etcdctl reaches the reference server. Each must then work
 * with our server and all our clients. The arguments are the two reference programs.
 */
import assert from "node:assert/strict";
import { fetchText, GrpcClient } from "../../../src/client/index.js";
import { connect } from "../../../src/client/library/index.js";
import { kvRpc } from "../../../src/proto/index.js";
import { hangMs, ourBinaries, type Member } from "../../support/index.js";
import { authority, cableIndex, dir, healthyEndpoints, launch } from "./network.js";

const [etcd = "", etcdctl = ""] = process.argv.slice(2);
const isEtcd = etcd !== ourBinaries.etcd;

const hosts = [
  ...["", "localhost", "LocalHost", "ip6-localhost", "127.0.0.1", "[127.0.0.1]", "[localhost]", "[]", "0.0.0.0"],
  ...["::1", "[::1]", "[::]", "[0:0::01]", "[::ffff:127.0.0.1]", "[::1%lo]", "[::1%25lo]", "[fe80::1]"],
  ...["cable0", cableIndex].flatMap((zone) => [`[fe80::1%${zone}]`, `[fe80::1%25${zone}]`]),
];

function generate(scheme: string, port: number, socket: string): string[] {
  const prefixes = ["", `${scheme}://`];
  const unusualPrefixes = [...prefixes, `${scheme.toUpperCase()}://`, `${scheme}://u:p@`, "tcp://", "dns:///", "//"];
  const ends = [port, `0${port}`, `+${port}`, `${port}/`, `${port}/v3?a#b`];
  return [
    ...prefixes.flatMap((prefix) => hosts.map((host) => `${prefix}${host}:${port}`)),
    ...unusualPrefixes.flatMap((prefix) => ends.map((end) => `${prefix}127.0.0.1:${end}`)),
    ...["unix:", "unixs:"].flatMap((unix) =>
      ["", "//", "//./", `${dir}/`, `//${dir}/`].map((at) => unix + at + socket),
    ),
  ];
}

const plain = {
  flags: [],
  tls: undefined,
  candidates: generate("http", 2379, "plain.sock"),
  endpoints: [
    ":2379",
    "http://:2379",
    "[fe80::1%cable0]:2379",
    `http://[fe80::1%25${cableIndex}]:2379`,
    "unix:plain.sock",
  ],
};
const secure = {
  flags: [`--cacert=${authority.certFile}`],
  tls: { ca: authority.certificate },
  candidates: generate("https", 2479, "secure.sock"),
  endpoints: ["localhost:2479", "https://[::1]:2479", "unixs:secure.sock"],
};

async function startServer(program: string, name: string): Promise<Member> {
  const { certFile, keyFile } = authority.issue(name, {
    hosts: ["localhost", "127.0.0.1", "::1", "fe80::1", "secure.sock"],
  });
  const member = launch(
    program,
    `--name=${name}`,
    "--listen-client-urls=http://[::]:2379,https://[::]:2479,unix://plain.sock,unixs://secure.sock",
    "--advertise-client-urls=http://127.0.0.1:2379",
    `--cert-file=${certFile}`,
    `--key-file=${keyFile}`,
  );
  await member.ready();
  return member;
}

if (isEtcd) {
  const reference = await startServer(etcd, "reference");
  // Invalid endpoints only time out. A slow machine therefore compares fewer endpoints, but does not fail.
  for (const { endpoints, candidates, flags } of [plain, secure])
    endpoints.push(...(await healthyEndpoints(etcdctl, candidates, flags, 3000)));
  await reference.kill();
}

const member = await startServer(ourBinaries.etcd, "ours");
for (const { endpoints, flags, tls } of [plain, secure]) {
  for (const program of new Set([etcdctl, ourBinaries.etcdctl]))
    assert.deepEqual(await healthyEndpoints(program, endpoints, flags), endpoints);
  for (const endpoint of endpoints) {
    console.error(`connecting to ${endpoint}`);
    assert.match(await fetchText(endpoint, "/version", tls), /etcdserver/);
    // The library rejects credentials and paths, which etcdctl ignores.
    if (/@|\/v3/.test(endpoint)) continue;
    const client = await connect({ endpoints: endpoint, timeoutMs: hangMs, ...(tls && { tls }) });
    await client.get("key");
    await client.close();
  }
}

// The client of tracing and repair.
for (const endpoint of plain.endpoints) {
  const client = new GrpcClient(endpoint, hangMs);
  await client.invoke(kvRpc.Range, { key: Buffer.from("key") });
  client.close();
}

const proxies = [
  ["grpc-proxy", ":2379", ":4000", "[::1]:4000"],
  ["grpc-proxy", "http://[fe80::1%25cable0]:2379", "[fe80::1%cable0]:4000", "[fe80::1%cable0]:4000"],
  ["gateway", "http://[fe80::1%25cable0]:2379", "0.0.0.0:4000", "[::1]:4000"],
  ["gateway", "[::1]:2379", "localhost:4000", "127.0.0.1:4000"],
] as const;
for (const [command, endpoint, listen, address] of proxies) {
  const proxy = launch(etcd, command, "start", `--endpoints=${endpoint}`, `--listen-addr=${listen}`);
  assert.deepEqual(await healthyEndpoints(ourBinaries.etcdctl, [address]), [address], proxy.log.join("\n"));
  await proxy.kill();
}
await member.kill();
