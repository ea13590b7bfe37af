/**
 * Runs the tests of the JSON gateway in the release's image. The uWebSockets.js of a release needs a recent glibc, so
 * on the host the same tests may load another package, or fall back to Node's HTTP server.
 */
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { test } from "node:test";
import { cacheRoot } from "../../support/etcd-cache.js";
import { Container, etcdBinaries, packageRoot, releaseArtifact, unpackImage, until } from "../../support/index.js";
import { embeddedFiles, longSkip, openSandbox, sha256 } from "./harness.js";

/** Test files that start members, for which they use the image's program. */
const memberFiles = ["gateway-streams", "gateway-threads", "http-framing", "http-hostile"].map(
  (name) => `test/e2e/${name}`,
);
/** Test files that load uWebSockets.js into their own process. */
const inProcessFiles = ["src/api/http/http-server", "test/gateway/side-by-side", "test/gateway/threads"];

const program = "/usr/local/bin/etcd";

/**
 * Copies Node.js and uWebSockets.js out of a program, and returns the path and digest of the addon. A checkout below
 * `directory` prefers that package to its own, because it has the name of the authors' package.
 */
function extractRuntime(from: string, directory: string): { path: string; digest: string } {
  const files = [...embeddedFiles(from)].filter(([path]) => path === "node" || path.includes("/uWebSockets.js/"));
  mkdirSync(join(directory, "node_modules", "uWebSockets.js"), { recursive: true });
  for (const [path, content] of files) writeFileSync(join(directory, path), content, { mode: 0o755 });
  const [path, content] = files.find(([each]) => each.endsWith(".node"))!;
  return { path, digest: sha256(content) };
}

async function runTestFile(container: Container, file: string, variables: readonly string[] = []): Promise<void> {
  const command = ["env", ...variables, "/mnt/node", "--test-reporter=tap", `/mnt/checkout/dist/${file}.test.js`];
  const { status, stdout, stderr } = await container.exec(command);
  assert.equal(status, 0, stdout + stderr);
  assert.match(stdout, /^# pass [1-9]\d*\n# fail 0\n# cancelled 0\n# skipped 0$/m);
}

test("the gateway in the image", { skip: longSkip() }, async (t) => {
  const cache = await etcdBinaries();
  if (cache.kind !== "ready") return t.skip(cache.reason);
  const { sandbox, dir } = await openSandbox(t);
  const image = await unpackImage(await releaseArtifact("image"), join(dir, "image"));
  const shared = join(dir, "shared");
  const addon = extractRuntime(join(image.directory, "rootfs", program), shared);
  const container = await Container.start(sandbox, image, {
    uid: 0,
    env: { OURS: program, XDG_CACHE_HOME: "/mnt/cache", LONG: "1" },
    mounts: [
      { destination: "/tmp" },
      { destination: "/var/lib/etcd" },
      { source: shared, destination: "/mnt" },
      { source: packageRoot, destination: "/mnt/checkout", isReadOnly: true },
      { source: cacheRoot(), destination: "/mnt/cache/etcd-ts", isReadOnly: true },
    ],
  });

  await t.test("a member loads the uWebSockets.js in its program", async () => {
    const shell = async (script: string): Promise<string> => (await container.exec(["sh", "-c", script])).stdout;
    await until(
      async () => (await shell("wget -qO- http://127.0.0.1:2379/debug/vars")) !== "",
      () => container.process.stderr,
    );
    assert.ok((await shell("grep r-xp /proc/1/maps")).includes(basename(addon.path)));
    const digest = await shell("for fd in /proc/1/fd/*; do readlink $fd | grep -q uws_ && busybox sha256sum $fd; done");
    assert.equal(digest.split(" ")[0], addon.digest);
  });

  for (const file of memberFiles) await t.test(`${file} passes`, () => runTestFile(container, file));

  for (const file of inProcessFiles) {
    await t.test(`${file} passes, and loads only that uWebSockets.js`, async () => {
      // The dynamic loader writes one trace for each process.
      const traces = join(shared, file);
      mkdirSync(traces, { recursive: true });
      await runTestFile(container, file, ["LD_DEBUG=files", `LD_DEBUG_OUTPUT=/mnt/${file}/trace`]);
      const text = readdirSync(traces).map((name) => readFileSync(join(traces, name), "utf8"));
      assert.deepEqual(new Set(text.join("").match(/(?<=calling init: ).*uws.*/g)), new Set([`/mnt/${addon.path}`]));
    });
  }
});
