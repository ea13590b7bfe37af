import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

test("minor collections free the deleted values of a long-lived map", () => {
  const script = `
    import { TransientMap } from "${new URL("transient-map.js", import.meta.url).href}";
    const map = new TransientMap();
    const collect = () => [1, 2, 3].forEach(() => gc({ type: "minor" }));
    collect();
    const before = process.memoryUsage().arrayBuffers;
    for (let id = 0; id < 1000; id++) {
      map.set(id, new Uint8Array(4096));
      map.delete(id - 10);
    }
    collect();
    process.stdout.write(String((process.memoryUsage().arrayBuffers - before) / 4096 - map.size));`;
  const retained = Number(execFileSync(process.execPath, ["--expose-gc", "--input-type=module", "-e", script]));
  assert.ok(retained < 100, `${retained} deleted values remain`);
});
