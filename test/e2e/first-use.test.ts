/** Checks that the first health probe and the first login do not wait for a JavaScript thread to start. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { Agent, get } from "node:http";
import { text } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import { encodeMessage, freePorts, GrpcClient, Member, ourCommand, temporaryDir } from "../support/index.js";

const onLinux = { skip: process.platform !== "linux" };

async function start(t: TestContext, ...flags: string[]): Promise<Member> {
  const dir = await temporaryDir();
  const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
  const member = await Member.start({ command: ourCommand(), dataDir: dir.path, clientPort, peerPort, flags });
  t.after(async () => {
    await member.stop();
    await dir.remove();
  });
  return member;
}

/** Returns the names of the member's threads that are started on demand. */
function lateThreads({ pid }: Member): string[] {
  return readdirSync(`/proc/${pid}/task`)
    .map((id) => readFileSync(`/proc/${pid}/task/${id}/comm`, "latin1").trim())
    .filter((name) => name === "http" || name === "job");
}

/** Returns a function that sends GET requests on one connection, and returns each status and body. */
function connect(t: TestContext, { port }: Member): (path: string, host?: string) => Promise<string> {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  t.after(() => agent.destroy());
  return (path, host = "localhost") =>
    new Promise((resolve, reject) => {
      get({ host: "127.0.0.1", port, path, agent, headers: { host } }, (response) =>
        resolve(text(response).then((body) => `${response.statusCode} ${body}`)),
      ).on("error", reject);
    });
}

test("probes are served without the HTTP thread, which later takes over their connection", onLinux, async (t) => {
  const member = await start(t, "--host-whitelist=localhost");
  const request = connect(t, member);
  // These run no check, so they have no result that would start the thread.
  assert.equal(await request("/livez?exclude=serializable_read"), "200 ok\n");
  assert.equal(await request("/readyz/unknown"), "404 404 page not found\n");
  assert.match(await request("/health", "other.example"), /^421 /);
  assert.deepEqual(lateThreads(member), []);
  assert.match(await request("/version"), /^200 .*etcdserver/);
  assert.deepEqual(lateThreads(member), ["http"]);
});

for (const [path, sample] of [
  ["/health", "etcd_server_health_success 2"],
  ["/livez?verbose", 'etcd_server_healthchecks_total{name="serializable_read",status="success",type="livez"} 2'],
  ["/readyz?verbose", 'etcd_server_healthchecks_total{name="linearizable_read",status="success",type="readyz"} 2'],
] as const) {
  test(`the first ${path} gets the same response as later ones, and is counted`, async (t) => {
    const request = connect(t, await start(t));
    const first = await request(path);
    assert.match(first, /^200 /);
    await request("/version");
    assert.equal(await request(path), first);
    const metrics = await request("/metrics");
    assert.ok(metrics.includes(`\n${sample}\n`), metrics.match(/^etcd_server_health.*/gm)?.join("\n"));
  });
}

test("hashing a password starts no JavaScript thread", onLinux, async (t) => {
  const member = await start(t, "--bcrypt-cost=4");
  const client = new GrpcClient(member.port);
  t.after(() => client.close());
  const user = encodeMessage("etcdserverpb.AuthUserAddRequest", { name: "root", password: "secret" });
  assert.equal((await client.unary("/etcdserverpb.Auth/UserAdd", user)).status, 0);
  assert.deepEqual(lateThreads(member), []);
});
