/** Compares the parser of listen, advertise and member URLs with etcd's. Nothing is dialed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseEtcdUrl, SeededPrng, tryParse } from "../../src/platform/base/index.js";
import { chooseSeed } from "../../src/platform/base/seed.test-support.js";
import { Oracle } from "./oracle.js";
import { isLongRun } from "../../src/platform/base/test-tier.test-support.js";

const cases = isLongRun() ? 1_000_000 : 30_000;

/** The alternatives for each part of a URL, in order. Repeated ones are chosen more often. */
const parts = [
  "http:// http:// https:// HTTP:// unix:// unixs:// unix: http: tcp:// // ",
  "      u@ u:p@ :@ @ %41!:%2f:@@",
  " a A.b. é %C3%a9 127.0.0.1 127.1 [::1] [::] [0:0:0:0:0:0:0:1] [::ffff:1.2.3.4] [1.2.3.4] ::1 [fe80::1%25lo] [fe80::1%lo] [FE80::1%25e%5f0]",
  ":2379 :2379 :0 :02379 :65536 : ",
  "      / /a/b.sock /%41%2F(é)",
  "      ? ?a=é # #f%20",
].map((alternatives) => alternatives.split(" "));
const insertions = [
  ...Array.from(" \t\x7f\u0085\u00a0!\"#$%&'()*+,-./01:;<=>?@[\\]^_`f{|}~é"),
  "%25",
  "%20",
  "%2f",
  "%80",
  "",
];

function generateUrl(prng: SeededPrng): string {
  const pick = (choices: readonly string[]): string => choices[prng.below(choices.length)]!;
  let url = parts.map(pick).join("");
  for (let edits = prng.below(3); edits > 0; edits--) {
    const at = prng.below(url.length + 1);
    url = url.slice(0, at) + pick(insertions) + url.slice(at + prng.below(2));
  }
  return url;
}

test("accepts the URLs that etcd accepts, with the same text, host and port", async (t) => {
  const oracle = await Oracle.start();
  if (oracle === undefined) return t.skip("Go is missing");
  t.after(() => oracle.stop());
  const prng = new SeededPrng(chooseSeed());
  const differences: unknown[] = [];
  let accepted = 0;
  const compare = async (given: string): Promise<void> => {
    const verdict = await oracle.query("u", "", Buffer.from(given));
    const etcd = verdict.accepted ? verdict.bytes.toString() : undefined;
    const url = tryParse((text) => parseEtcdUrl(text, { isStrict: true }), given);
    const ours = url && `${url.text} ${url.hostname} ${url.port}`;
    if (ours !== etcd) differences.push({ given, etcd, ours });
    accepted += Number(verdict.accepted);
  };
  for (let done = 0; done < cases; done += 1000)
    await Promise.all(Array.from({ length: 1000 }, () => compare(generateUrl(prng))));
  assert.deepEqual(differences.slice(0, 20), []);
  assert.ok(accepted > cases / 10, `only ${accepted} URLs were valid`);
});
