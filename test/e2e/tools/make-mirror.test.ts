/** Tests what etcdctl make-mirror does with leased keys, and with keys that were deleted while it did not run. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { after, test, type TestContext } from "node:test";
import { until } from "../../support/index.js";
import { programEnv } from "../pair.js";
import { programPath, ToolHarness } from "./harness.js";

const [source, destination] = await Promise.all([ToolHarness.start(), ToolHarness.start()]);
after(() => Promise.all([source.stop(), destination.stop()]));

const keysOf = async (harness: ToolHarness, prefix: string): Promise<string[]> =>
  (await harness.ctl("get", prefix, "--prefix", "--keys-only")).split("\n").filter(Boolean);

function startMirror(t: TestContext, ...flags: readonly string[]) {
  const args = [`--endpoints=${source.endpoint}`, "make-mirror", ...flags, destination.endpoint];
  const child = spawn(programPath("etcdctl"), args, { env: programEnv });
  t.after(() => child.kill());
  const [stderr, exit] = [text(child.stderr), once(child, "exit")];
  return { stderr, exit, stop: () => child.kill() };
}

test("a leased key gets a lease in the destination, whose loss ends the mirror", async (t) => {
  const putLeased = async (key: string, ttl: number): Promise<void> => {
    const lease = (await source.ctl("lease", "grant", String(ttl))).split(" ")[1]!;
    await source.ctl("put", key, "v", `--lease=${lease}`);
  };
  await putLeased("a/copied", 600);
  await source.ctl("put", "a/plain", "v");
  const mirror = startMirror(t, "--prefix=a/");
  await until(async () => (await keysOf(destination, "a/")).length === 2, "the keys are copied");
  await putLeased("a/watched", 700);
  await until(async () => (await keysOf(destination, "a/")).length === 3, "the put is mirrored");
  const [, lease, ...others] = (await destination.ctl("lease", "list")).trim().split("\n");
  assert.deepEqual(others, []);
  assert.match(await destination.ctl("lease", "timetolive", lease!), /TTL\(1024s\)/);
  await destination.ctl("lease", "revoke", lease!);
  assert.deepEqual(await keysOf(destination, "a/"), ["a/plain"]);
  await putLeased("a/later", 600);
  assert.equal((await mirror.exit)[0], 1);
});

test("the mirror renews its leases, and exits if one has ended", async (t) => {
  await source.ctl("put", "b/lock", "v", `--lease=${(await source.ctl("lease", "grant", "16")).split(" ")[1]!}`);
  const mirror = startMirror(t, "--prefix=b/");
  await until(async () => (await keysOf(destination, "b/")).length === 1, "the key is copied");
  const lease = (await destination.ctl("lease", "list")).trim().split("\n").at(-1)!;
  const remains = async (pattern: RegExp): Promise<boolean> =>
    pattern.test(await destination.ctl("lease", "timetolive", lease));
  await until(() => remains(/remaining\(1[0-3]s\)/), "the lease runs down");
  await until(() => remains(/remaining\(1[4-6]s\)/), "the lease is renewed");
  await destination.ctl("lease", "revoke", lease);
  assert.match(await mirror.stderr, /lost a lease in the destination/);
});

test("keys that are not in the source are named, and deleted only with --prune", async (t) => {
  await source.ctl("put", "c/kept", "v");
  for (const key of ["copy/deleted", "copy/zombie", "copy0"]) await destination.ctl("put", key, "v");
  const flags = ["--prefix=c/", "--dest-prefix=copy/"];
  const mirror = startMirror(t, ...flags);
  await until(async () => (await keysOf(destination, "copy")).length === 4, "the key is copied");
  mirror.stop();
  assert.match(
    await mirror.stderr,
    /2 keys in the destination are not in the source: "copy\/deleted", "copy\/zombie"\n/,
  );
  startMirror(t, ...flags, "--prune");
  await until(async () => (await keysOf(destination, "copy")).join() === "copy/kept,copy0", "the keys are deleted");
});

test("--prune refuses a destination that contains the source", async () => {
  await source.ctl("put", "d/key", "v");
  const { stderr } = await source.run(["make-mirror", "--prefix=d/", "--no-dest-prefix", "--prune", source.endpoint]);
  assert.match(stderr, /could delete the source's keys/);
  assert.deepEqual(await keysOf(source, "d/"), ["d/key"]);
});
