/** Tests `npm run cluster` by running the script from package.json the way npm does. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { base64, callAt, freePorts, type JsonObject, packageRoot, temporaryDir } from "../support/index.js";

const { scripts } = JSON.parse(readFileSync(join(packageRoot, "package.json"), "utf8")) as {
  scripts: { cluster: string };
};

/**
 * Runs the script until it reports that the cluster is serving, or exits. `stop` sends SIGINT and returns the exit
 * status.
 */
async function run(...args: readonly string[]) {
  const child = spawn("/bin/sh", ["-c", `${scripts.cluster} "$@"`, "cluster", ...args], {
    cwd: packageRoot,
    stdio: ["ignore", "pipe", "pipe"],
  });
  const exited = once(child, "close").then(([status]) => status as number | null);
  const lines: string[] = [];
  const served = new Promise<boolean>((resolve) => {
    for (const output of [child.stdout, child.stderr])
      createInterface({ input: output }).on("line", (line) => {
        lines.push(line);
        if (line.startsWith("The cluster is ready")) resolve(true);
      });
    void exited.then(() => resolve(false));
  });
  const stop = (): Promise<number | null> => {
    child.kill("SIGINT");
    return exited;
  };
  return { isServing: await served, lines, ended: exited, stop };
}

test("three members serve requests, shut down gracefully, and restart with their data", async () => {
  const dir = await temporaryDir();
  const ports = await freePorts(6);
  // Each member's peer port is its client port plus one.
  const clientPorts = [0, 2, 4].map((i) => ports[i]!);
  const args = [`--folder=${dir.path}`, `--ports=${clientPorts.join()}`];
  try {
    const first = await run(...args, "--max-txn-ops=2");
    assert.ok(first.isServing, first.lines.join("\n"));
    await callAt(clientPorts[1]!, "KV/Put", { key: base64("kept"), value: base64("value") });
    const { members } = await callAt(clientPorts[0]!, "Cluster/MemberList", {});
    assert.deepEqual((members as JsonObject[]).map(({ name }) => name).toSorted(), ["n1", "n2", "n3"]);
    const busy = await run(...args);
    assert.equal(busy.isServing, false);
    assert.equal(await busy.ended, 1);
    assert.match(busy.lines.join("\n"), /address already in use/);
    assert.equal(await first.stop(), 0);
    assert.match(first.lines.join("\n"), /etcdctl --endpoints=\S+ console$/m);

    const wrong = await run(...args, "--election-timeout=10");
    assert.deepEqual([wrong.isServing, await wrong.ended], [false, 1]);
    assert.match(wrong.lines.join("\n"), /--election-timeout\[10ms\] should be/);

    const mistyped = await run(...args, "--backup-too=x");
    assert.deepEqual([mistyped.isServing, await mistyped.ended], [false, 1]);
    assert.match(mistyped.lines.join("\n"), /not defined: -backup-too\n\nDid you mean this\?\n\t--backup-to$/);

    const second = await run(...args);
    assert.ok(second.isServing, second.lines.join("\n"));
    const { kvs } = await callAt(clientPorts[2]!, "KV/Range", { key: base64("kept") });
    assert.equal((kvs as JsonObject[]).length, 1);
    assert.equal(await second.stop(), 0);
  } finally {
    await dir.remove();
  }
});
