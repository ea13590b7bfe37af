/** Compares the console's decoder with Kubernetes' own Go libraries. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { bytes } from "../../../src/client/library/index.js";
import { kubernetesObjectsProgram } from "../../support/index.js";
import { RunningConsole, startCluster } from "./harness.js";
import { fixtureFile, parseObjects } from "./kubernetes-store.js";

/** Keeps long integers exact, and drops nulls and empty lists, which protobuf cannot tell from absent fields. */
function comparable(json: string): unknown {
  const exact = json.replace(/"(?:[^"\\]|\\.)*"|-?\d{15,}/g, (token) => (token.startsWith('"') ? token : `"${token}"`));
  return JSON.parse(exact, (_, value: unknown) =>
    value === null || (Array.isArray(value) && value.length === 0) ? undefined : value,
  );
}

test("every built-in type, filled with random values, decodes to the JSON that Kubernetes writes", async (t) => {
  const program = await kubernetesObjectsProgram();
  if (program === null) return t.skip("Go is missing");
  const { client, env } = await startCluster(t);
  const api = await RunningConsole.start(t, env);
  const objects = parseObjects(execFileSync(program, ["random"], { encoding: "utf8", maxBuffer: 1 << 28 }));
  assert.ok(objects.length > 150);
  for (const { stored, json } of objects) {
    await client.prefix("", bytes).put("object", stored);
    let decoded = "";
    for (let offset: number | null = 0; offset !== null;) {
      const page: { content: string; next: number | null } = (await api.call("value", {
        key: "object",
        view: "json",
        reveal: true,
        offset,
      }))!;
      decoded += page.content;
      offset = page.next;
    }
    assert.deepEqual(comparable(decoded), comparable(json));
  }

  const fixtures = readFileSync(fixtureFile, "utf8");
  const input = parseObjects(fixtures)
    .map(({ json }) => json)
    .join("\n");
  assert.equal(execFileSync(program, { input, encoding: "utf8" }), fixtures);
});
