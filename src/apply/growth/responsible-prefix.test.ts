import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { responsiblePrefix } from "./responsible-prefix.js";

const idOf = (i: number): string => createHash("sha1").update(String(i)).digest("base64url");
const nodeLease = "/registry/leases/kube-node-lease/n1";

/** Returns the prefix that can be restricted after 400 writes, in a store that also has the keys `quiet`. */
function verdict(keyOf: (i: number) => string, quiet = [nodeLease, "compact_rev_key"]): string | null {
  const written = Array.from({ length: 400 }, (_, i) => keyOf(i));
  const keys = [...new Set([...quiet, ...written])];
  const found = responsiblePrefix(written, (prefix) => keys.filter((key) => key.startsWith(prefix)).length);
  return found?.isSeparable === true ? found.prefix : null;
}

test("names the prefix of a flood so that its next keys have it too", () => {
  const floods: Readonly<Record<string, (i: number) => string>> = {
    "/registry/example.com/widgets/default/w-": idOf,
    "/registry/example.com/widgets/": (i) => `${"abc"[i % 3]}/${idOf(i)}`,
    "/sessions/": (i) => `${idOf(i)}/state`,
    "/jobs/": (i) => `${1200 + Math.floor(i / 20)}/${i}`,
    "/log/": (i) => new Date(1.8e12 + i).toISOString(),
    tenant1key: (i) => String(i).padStart(9, "0"),
    "hex-": (i) => (0x1ab000 + i).toString(16),
    binary: (i) => `\0\0\0\0\0A${String.fromCodePoint(i >> 8, i & 255)}`,
    "/overwritten/key7": () => "",
  };
  for (const [prefix, suffixOf] of Object.entries(floods))
    assert.equal(
      verdict((i) => (i % 5 === 0 ? nodeLease : prefix + suffixOf(i))),
      prefix,
    );
});

test("does not blame the neighbors of a flood", () => {
  assert.equal(
    verdict((i) => `tenant${i % 5 === 4 ? 1 : 2}-${idOf(i)}`),
    "tenant2-",
  );
});

test("blames no prefix if the growth is spread out", () => {
  const resources = ["pods", "secrets", "events"];
  assert.equal(verdict(idOf), null);
  assert.equal(
    verdict((i) => `/${idOf(i)}`),
    null,
  );
  assert.equal(
    verdict((i) => `/${resources[i % 3]}/${idOf(i)}`),
    null,
  );
});

test("never blames Kubernetes' heartbeats, or all of its resources", () => {
  const quiet = ["/registry/namespaces/kube-system", "/registry/secrets/quiet/s", "compact_rev_key"];
  assert.equal(
    verdict((i) => nodeLease + idOf(i % 50), quiet),
    null,
  );
  assert.equal(
    verdict((i) => `/registry/${idOf(i % 50)}/${i}`, quiet),
    null,
  );
  assert.equal(
    verdict((i) => `/registry/secrets/${"abc"[i % 3]}/${i}`, quiet),
    "/registry/secrets/",
  );
});

test("names the prefix of the only application, but as one that cannot be restricted", () => {
  assert.deepEqual(
    responsiblePrefix(["/app/a", "/app/b", "/app/c"], () => 3),
    { prefix: "/app/", isSeparable: false },
  );
});
