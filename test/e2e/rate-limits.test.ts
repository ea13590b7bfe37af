/** Tests that --prefix-rates and --user-rates protect the other tenants of a cluster from a greedy one. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import {
  base64,
  callAt,
  callOn,
  freePorts,
  GrpcClient,
  hangMs,
  Member,
  ourCommand,
  temporaryDirOf,
  type JsonObject,
  useManyCores,
} from "../support/index.js";

useManyCores();

const runMs = 1500;

test("a client that writes in a loop is held to its rate, while others are served and keep their leases", async (t) => {
  const dir = temporaryDirOf(t);
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const server = await Member.start({
    command: ourCommand(),
    dataDir: join(dir, "data"),
    clientPort,
    peerPort,
    flags: ["--prefix-rates=greedy/=100", "--user-rates=bob=1"],
  });
  t.after(() => server.kill());
  const call = (path: string, request: JsonObject, headers = {}): Promise<JsonObject> =>
    callAt(server.port, path, request, headers);
  const put = (key: string, headers = {}): Promise<JsonObject> =>
    call("KV/Put", { key: base64(key), value: base64("v") }, headers);

  const startedAt = performance.now();
  const deadline = startedAt + runMs;
  const outcomes = { put: 0, refused: 0 };
  const client = new GrpcClient(server.port);
  t.after(() => client.close());
  const loop = async (): Promise<void> => {
    // On a slow machine it takes longer until requests exceed the limit.
    while (performance.now() < deadline || (outcomes.refused === 0 && performance.now() < startedAt + hangMs))
      await callOn(client, "KV/Put", { key: base64("greedy/k"), value: base64("v") }).then(
        () => outcomes.put++,
        (error: Error) => {
          assert.match(error.message, /etcdserver: too many requests/);
          outcomes.refused++;
        },
      );
  };
  const greedy = Promise.all(Array.from({ length: 200 }, loop));
  const { ID } = await call("Lease/LeaseGrant", { TTL: "600" });
  for (let i = 0; i < 20; i++) {
    await put("modest/k");
    assert.notEqual((await call("Lease/LeaseTimeToLive", { ID: String(ID) }))["TTL"], "-1");
  }
  await greedy;
  const seconds = (performance.now() - startedAt) / 1000;
  // The limiter allows a burst of one second's worth of requests.
  assert.ok(outcomes.put > 0 && outcomes.put <= 100 * (seconds + 1) + 1, `${JSON.stringify(outcomes)} in ${seconds} s`);
  assert.ok(outcomes.refused > 0);

  for (const name of ["root", "bob"]) await call("Auth/UserAdd", { name, password: "pass" });
  for (const name of ["root", "bob"]) await call("Auth/UserGrantRole", { user: name, role: "root" });
  await call("Auth/AuthEnable", {});
  const token = String((await call("Auth/Authenticate", { name: "bob", password: "pass" }))["token"]);
  const bobStartedAt = performance.now();
  await put("k", { token });
  await put("k", { token });
  assert.ok(performance.now() - bobStartedAt > 800, "bob's second request is delayed");
});
