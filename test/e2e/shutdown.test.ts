/** Tests which calls a member waits for after SIGTERM. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { request, type IncomingMessage } from "node:http";
import http2 from "node:http2";
import type { TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import {
  base64,
  callAt,
  encodeMessage,
  frame,
  GrpcClient,
  GrpcStream,
  LineStream,
  Member,
  metricBecomes,
  optionsWithFixedIds,
  ourCommand,
  temporaryDir,
  test,
  until,
} from "../support/index.js";

const watchPath = "/etcdserverpb.Watch/Watch";
const watchRequest = { create_request: { key: base64("watched") } };
/** Makes the request timeout 105 s, so that a test notices if the member waits for it. */
const longTimeout = ["--election-timeout=50000"];

async function start(t: TestContext, flags: string[]): Promise<{ member: Member; restart: () => Promise<Member> }> {
  const dir = await temporaryDir();
  const options = await optionsWithFixedIds(ourCommand(), dir.path, flags);
  let member = await Member.start(options);
  t.after(() => member.kill().then(dir.remove));
  return { member, restart: async () => (member = await Member.start(options)) };
}

/** Sends SIGTERM, and waits until the member has closed a watch over gRPC and one over JSON. */
async function stopUntilWatchesEnd(member: Member): Promise<{ readonly exited: Promise<unknown> }> {
  const grpc = new GrpcStream(member.port, watchPath);
  grpc.send(encodeMessage("etcdserverpb.WatchRequest", watchRequest));
  const json = new LineStream({ port: member.port, path: "/v3/watch", body: JSON.stringify(watchRequest) });
  await Promise.all([grpc.next(), json.line()]);
  const exited = member.stop();
  await until(async () => !grpc.isOpen, "the end of the watch");
  await json.rest();
  grpc.close();
  return { exited };
}

for (const server of ["--node-http-server=false", "--node-http-server"])
  test(`a JSON call in progress gets its response after the watches have ended (${server})`, async (t) => {
    const { member } = await start(t, [...longTimeout, server]);
    const body = JSON.stringify({ key: base64("key") });
    const headers = { "content-length": body.length };
    await callAt(member.port, "KV/Put", { key: base64("key") });
    const put = request(`http://127.0.0.1:${member.port}/v3/kv/put`, { method: "POST", headers, agent: false });
    await new Promise((resolve) => put.write(body.slice(0, 1), resolve));
    const responded = once(put, "response") as Promise<[IncomingMessage]>;
    const { exited } = await stopUntilWatchesEnd(member);
    put.end(body.slice(1));
    const [response] = await responded;
    assert.match(Buffer.concat(await response.toArray()).toString(), /"revision":"3"/);
    await exited;
  });

test("a snapshot is completed, and a watch on its connection then ends", async (t) => {
  const { member } = await start(t, longTimeout);
  for (let i = 0; i < 4; i++)
    await callAt(member.port, "KV/Put", { key: base64("key"), value: base64("x".repeat(1e6)) });
  const session = http2.connect(`http://127.0.0.1:${member.port}`).on("error", () => {});
  t.after(() => session.destroy());
  const open = (path: string): http2.ClientHttp2Stream =>
    session.request({ ":method": "POST", ":path": path, "content-type": "application/grpc" }).on("error", () => {});
  const watch = open(watchPath).resume();
  watch.write(frame(encodeMessage("etcdserverpb.WatchRequest", watchRequest)));
  const snapshot = open("/etcdserverpb.Maintenance/Snapshot").end(frame(new Uint8Array(0)));
  await once(snapshot, "response");
  const trailers = once(snapshot, "trailers") as Promise<[http2.IncomingHttpHeaders]>;
  const { exited } = await stopUntilWatchesEnd(member);
  // Outlasts the part of the time limit that is not for calls.
  await delay(1500);
  snapshot.resume();
  assert.equal((await trailers)[0]["grpc-status"], "0");
  await exited;
  await until(async () => watch.destroyed, "the end of the watch");
});

test("a lock call that still waits after the request timeout fails, and leaves no key", async (t) => {
  const { member, restart } = await start(t, ["--election-timeout=500"]);
  await callAt(member.port, "KV/Put", { key: base64("job/holder") });
  const client = new GrpcClient(member.port);
  t.after(() => client.close());
  const lock = client.unary("/v3lockpb.Lock/Lock", encodeMessage("v3lockpb.LockRequest", { name: base64("job") }));
  await metricBecomes(member.port, "etcd_debugging_mvcc_watcher_total", 1);
  const startMs = performance.now();
  await member.stop();
  assert.ok(performance.now() - startMs >= 6000);
  assert.equal((await lock).message, "etcdserver: server stopped");
  const queue = { key: base64("job/"), range_end: base64("job0") };
  assert.equal((await callAt((await restart()).port, "KV/Range", queue))["count"], "1");
});
