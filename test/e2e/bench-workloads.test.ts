/** Runs workloads of `npm run bench` at a small scale on both servers. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { condaPackage, etcdBinaries, kubernetesVersion, packageRoot, skipUnlessLong } from "../support/index.js";
import { runProgram } from "./pair.js";

type Readings = Readonly<Record<string, number>>;

const main = join(packageRoot, "dist", "bench", "load", "main.js");
const skip = (await etcdBinaries()).kind === "skipped" && "Go is missing";
const longOnly = { skip: skip || skipUnlessLong };

/** Returns the results of etcd-ts and of etcd. */
async function bench(workload: string, ...args: string[]): Promise<[ours: Readings, etcd: Readings]> {
  const all = [main, `--only=${workload}`, "--turns=1", "--scale=0.02", ...args];
  // Go finds its caches through the environment.
  const { code, stdout, stderr } = await runProgram(process.execPath, all, { env: process.env });
  assert.equal(code, 0, stderr);
  const { trials } = JSON.parse(stdout.trim().split("\n").at(-1)!) as { trials: [{ ours: Readings; etcd: Readings }] };
  return [trials[0].ours, trials[0].etcd];
}

test("puts large values with clientv3 over mutual TLS", { skip }, async () => {
  for (const readings of await bench("value-1mb", "--members=3", "--mutual-tls")) {
    assert.ok(readings["rate"]! > 0 && readings["p99"]! > 0 && readings["cpu"]! > 0, JSON.stringify(readings));
    assert.ok(Number.isFinite(readings["written"]), JSON.stringify(readings));
  }
});

test("a kube-apiserver's requests take at least the round trip between members", longOnly, async (t) => {
  const installed = await condaPackage("kubernetes-server", kubernetesVersion);
  if (installed.kind === "skipped") return t.skip(installed.reason);
  for (const readings of await bench("kube-apiserver", "--members=3", "--mutual-tls", "--peer-rtt=20"))
    assert.ok(readings["mean"]! >= 20 && readings["cpu"]! > 0, JSON.stringify(readings));
});

test("loads the JSON gateway with each HTTP server", longOnly, async () => {
  const [ours, etcd] = await bench("gateway");
  for (const call of ["range", "put"]) {
    assert.ok(ours[`node ${call} rate`]! > 0 && etcd[`node ${call} rate`]! > 0, JSON.stringify([ours, etcd]));
    // A restart separates the two measurements of etcd-ts, but etcd is measured once.
    assert.notEqual(ours[`uws ${call} cpu`], ours[`node ${call} cpu`]);
    assert.equal(etcd[`uws ${call} cpu`], etcd[`node ${call} cpu`]);
  }
});
