/** Tests the client listeners: wildcard addresses for IPv4 and IPv6, and Unix sockets. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { open } from "node:fs/promises";
import { get, type RequestOptions } from "node:http";
import { connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before } from "node:test";
import {
  freePorts,
  Member,
  optionsWithFixedIds,
  ourCommand,
  temporaryDir,
  test,
  testWithBoth,
  type TemporaryDir,
} from "../support/index.js";
import { runProgram } from "./pair.js";

let dir: TemporaryDir;
let member: Member;
let paths: { clients: string; metrics: string };

const listening = (server: Server, where: object): Promise<boolean> =>
  new Promise((resolve) => server.once("error", () => resolve(false)).listen(where, () => resolve(true)));

before(async () => {
  dir = await temporaryDir();
  paths = { clients: join(dir.path, "clients"), metrics: join(dir.path, "metrics") };
  const options = await optionsWithFixedIds(ourCommand(), join(dir.path, "d"));
  const flags = [
    `--listen-client-urls=http://0.0.0.0:${options.clientPort},unix://${paths.clients}`,
    `--listen-metrics-urls=unix://${paths.metrics}`,
  ];
  // A killed member leaves its socket files behind, and the next start must cope with them.
  const killed = await Member.start({ ...options, flags });
  await killed.kill();
  assert.ok(existsSync(paths.clients) && existsSync(paths.metrics));
  member = await Member.start({ ...options, flags });
});

after(async () => {
  await member.stop();
  await dir.remove();
});

const httpGet = (path: string, where: RequestOptions): Promise<string> =>
  new Promise((resolve, reject) => {
    get({ path, agent: false, ...where }, (response) => {
      response.setEncoding("utf8");
      let text = "";
      response.on("data", (part: string) => (text += part)).on("end", () => resolve(text));
    }).on("error", reject);
  });

test("0.0.0.0 listens on all IPv4 and IPv6 addresses", async (t) => {
  const { port } = member;
  assert.match(await httpGet("/version", { host: "127.0.0.1", port }), /etcdserver/);
  const probe = createServer();
  if (!(await listening(probe, { host: "::1", port: 0 }))) return t.skip("IPv6 is not available");
  probe.close();
  assert.match(await httpGet("/version", { host: "::1", port }), /etcdserver/);
});

test("each Unix socket serves only the endpoints of its flag", async () => {
  assert.match(await httpGet("/version", { socketPath: paths.clients }), /etcdserver/);
  assert.match(await httpGet("/metrics", { socketPath: paths.metrics }), /\nprocess_open_fds \d/);
  assert.match(await httpGet("/version", { socketPath: paths.metrics }), /404/);
});

testWithBoth("etcdctl works over a unix socket", async (_, { etcdctl }) => {
  const run = (...args: string[]) => runProgram(etcdctl, [`--endpoints=unix://${paths.clients}`, ...args]);
  assert.equal((await run("put", "a", "b")).stdout, "OK\n");
  assert.equal((await run("get", "a")).stdout, "a\nb\n");
});

test("a member that is waiting for a quorum reports live but not ready on --listen-metrics-urls", async (t) => {
  const socketPath = join(dir.path, "waiting");
  const options = await optionsWithFixedIds(ourCommand(), join(dir.path, "w"));
  const [absent] = await freePorts(1);
  const flags = [
    `--initial-cluster=default=${options.advertisePeerUrl},absent=http://127.0.0.1:${absent}`,
    `--listen-metrics-urls=unix://${socketPath}`,
  ];
  const waiting = Member.launch({ ...options, flags });
  t.after(() => waiting.stop());
  await waiting.waitForLog("starting local member");
  assert.equal(await httpGet("/livez", { socketPath }), "ok\n");
  assert.match(
    await httpGet("/readyz", { socketPath }),
    /^\[-\]linearizable_read failed: etcdserver: request timed out$/m,
  );
});

test("removes its Unix sockets on shutdown", async () => {
  await member.stopCleanly();
  assert.deepEqual([existsSync(paths.clients), existsSync(paths.metrics)], [false, false]);
});

test("serves a client that connects before the member has set up its listeners", async (t) => {
  // The member reads this pipe first.
  const pipe = join(dir.path, "password");
  execFileSync("mkfifo", [pipe]);
  const flags = [`--auth-root-password-file=${pipe}`, "--bcrypt-cost=4"];
  const starting = Member.launch(await optionsWithFixedIds(ourCommand(), join(dir.path, "early"), flags));
  t.after(() => starting.kill());
  const writer = await open(pipe, "w");
  t.after(() => writer.close());
  const socket = connect(starting.port, "127.0.0.1");
  const grpc = connect(starting.port, "127.0.0.1");
  t.after(() => grpc.destroy());
  await Promise.all([once(socket, "connect"), once(grpc, "connect")]);
  // A completed handshake tells a gRPC client that the member is ready.
  grpc.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
  const hadDatabaseAtHandshake = once(grpc, "data").then(() => existsSync(join(dir.path, "early/member/snap/db")));
  socket.write("GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
  await writer.writeFile("password");
  await writer.close();
  assert.match(await text(socket), /"etcdserver"/);
  assert.ok(await hadDatabaseAtHandshake);
});

testWithBoth("--socket-reuse-port shares the client, peer and metrics ports", async (t, { etcd }) => {
  const [clientPort = 0, peerPort = 0, peerTlsPort, httpPort, metricsPort] = await freePorts(5);
  const flags = [
    "--socket-reuse-port",
    "--socket-reuse-address",
    "--peer-auto-tls",
    `--listen-peer-urls=http://127.0.0.1:${peerPort},https://127.0.0.1:${peerTlsPort}`,
    `--listen-client-http-urls=http://127.0.0.1:${httpPort}`,
    `--listen-metrics-urls=http://127.0.0.1:${metricsPort}`,
  ];
  for (const [i, command] of [[etcd], ourCommand()].entries()) {
    const sharing = await Member.start({
      command,
      dataDir: join(dir.path, `${clientPort}-${i}`),
      clientPort,
      peerPort,
      flags,
    });
    t.after(() => sharing.kill());
  }
});
