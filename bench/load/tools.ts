/**
 * Measures how long users wait for the command-line tools. It times the first byte of output of a get with our etcdctl
 * and with etcd's, and of a Node.js process that only prints. It also times etcdutl's conversion of a data directory
 * from etcd-ts to etcd and back.
 *
 *   node dist/bench/load/tools.js --revisions=1000000 --keys=1000000 --bytes=1000 --turns=3
 *
 * Prints one JSON line with, for each run, the median times to the first byte in milliseconds, and the conversion rates
 * in megabytes of etcd's file per second.
 */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { statSync } from "node:fs";
import { join } from "node:path";
import { etcdBinaries, packageRoot } from "../../test/support/index.js";
import { InterferenceBench } from "./interference.js";
import { median } from "./statistics.js";
import { rangeKey } from "./system-under-test.js";

const sampleCount = 21;
const etcdctl = join(packageRoot, "dist", "bin", "etcdctl");
const etcdutl = join(packageRoot, "dist", "bin", "etcdutl");

async function firstByteMs(program: string, ...args: string[]): Promise<number> {
  const times: number[] = [];
  for (let i = 0; i < sampleCount; i++) {
    const startMs = performance.now();
    const child = spawn(program, args, { env: {}, stdio: ["ignore", "pipe", "inherit"] });
    const closed = once(child, "close");
    await Promise.race([once(child.stdout, "data"), closed]);
    times.push(performance.now() - startMs);
    await closed;
  }
  return Number(median(times).toFixed(1));
}

const cache = await etcdBinaries();
const bench = new InterferenceBench(["--servers=ours", ...process.argv.slice(2)]);
await bench.run(async (fixture) => {
  const revision = await bench.fill(fixture);
  const endpoint = `--endpoints=127.0.0.1:${fixture.server.port}`;
  execFileSync(etcdctl, [endpoint, "put", rangeKey, "value"], { stdio: "ignore" });
  const get = (program: string): Promise<number> => firstByteMs(program, endpoint, "get", rangeKey);
  const getMs = {
    ours: await get(etcdctl),
    etcd: cache.kind === "ready" ? await get(cache.binaries.etcdctl) : null,
    node: await firstByteMs(process.execPath, "--eval", "console.log(0)"),
  };
  const at = (name: string): string => join(fixture.dir, name);
  execFileSync(etcdctl, [endpoint, "snapshot", "save", at("snapshot.db")], { stdio: "ignore" });
  execFileSync(etcdutl, ["snapshot", "restore", at("snapshot.db"), "--data-dir", at("ours")], { stdio: "ignore" });
  const convertRate = (from: string, to: string, kind: string): number => {
    const startMs = performance.now();
    execFileSync(etcdutl, ["convert", "--data-dir", at(from), "--output-dir", at(to), "--to", kind], {
      stdio: "ignore",
    });
    return Math.round(statSync(at("snapshot.db")).size / 1000 / (performance.now() - startMs));
  };
  return {
    revision,
    getMs,
    toEtcd: convertRate("ours", "etcd", "etcd"),
    toOurs: convertRate("etcd", "again", "etcd-ts"),
  };
});
