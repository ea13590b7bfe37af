import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { responsiblePrefix } from "./responsible-prefix.js";

const idOf = (i: number): string => createHash("sha1").update(String(i)).digest("base64url");
const nodeLease = "/registry/leases/kube-node-lease/n1";

/** Returns the first verdict after 200 to 400 writes, with room for 100 more, in a store that also has the keys `quiet`. */
function verdict(keyOf: (i: number) => string, quiet = [nodeLease, "compact_rev_key"]): string | null {
  const samples = Array.from({ length: 400 }, (_, revision) => ({ key: keyOf(revision), revision }));
  const keys = [...new Set([...quiet, ...samples.map(({ key }) => key)])];
  const countKeys = (prefix: string): number => keys.filter((key) => key.startsWith(prefix)).length;
  return (
    samples
      .slice(200)
      .map(({ revision }) => responsiblePrefix(samples.slice(0, revision), 100, countKeys))
      .find(Boolean) ?? null
  );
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

test("blames recent growth, and not a larger prefix that has stopped growing", () => {
  assert.equal(
    verdict((i) => `app-${i < 180 || i % 9 === 0 ? "large" : "flood"}-${idOf(i)}`),
    "app-flood-",
  );
});

test("does not blame the neighbors of a flood", () => {
  for (const start of [0, 190])
    assert.equal(
      verdict((i) => (i < start ? idOf(i) : `tenant${i % 5 === 4 ? 1 : 2}-${idOf(i)}`)),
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
    verdict((i) => `/registry/${resources[i % 2]}/${idOf(i)}`),
    null,
  );
  assert.equal(
    verdict((i) => `/app/${resources[i % 3]}/${idOf(i)}`, []),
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

test("one large write is not a flood", () => {
  const samples = Array.from({ length: 300 }, () => ({ key: "large", revision: 2 }));
  assert.equal(
    responsiblePrefix(samples, 100, () => 1),
    null,
  );
});
