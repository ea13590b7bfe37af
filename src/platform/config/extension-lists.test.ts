/** The list flags of etcd-ts extensions, from the command line, variables and the configuration file. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { temporaryDirOf } from "../base/temporary-dir.test-support.js";
import type { Config } from "./config.js";
import { config, load } from "./load.test-support.js";
import { options } from "./options.js";
import { requestRates } from "./request-rates.js";

const directory = temporaryDirOf({ after });

function fromFile(text: string): Config {
  const path = join(directory, "etcd.yaml");
  writeFileSync(path, text);
  return config(`--config-file=${path}`);
}

const lists = [
  ["audit-methods", "auditMethods", "KV/Put", "Auth/*"],
  ["audit-prefixes", "auditPrefixes", "/a b/", "/secret/"],
  ["prefix-rates", "prefixRates", "/a/=1", "/b/=2"],
  ["user-rates", "userRates", "alice=1", "bob=2"],
] as const;

for (const [flag, property, a, b] of lists) {
  test(`--${flag} ignores spaces around commas and accumulates when repeated`, () => {
    const configs = [
      config(`--${flag}= ${a} , ${b},`),
      config(`--${flag}`, a, `--${flag}=`, `--${flag}`, b),
      load([], { [`ETCD_${flag.toUpperCase().replace("-", "_")}`]: `${a},\n  ${b}\n` }).config,
      fromFile(`${flag}: [${a}, ${b}]`),
      fromFile(`${flag}: ${a}, ${b}`),
      fromFile(`${flag}:\n  - ${a}, ${b}`),
      fromFile(`${flag}: ${a}\n${flag}: [${b}]\n${flag}:`),
    ];
    for (const [i, one] of configs.entries()) assert.deepEqual(one[property], [a, b], `case ${i}`);
  });
}

test("every list flag of an extension merges its occurrences, and none of etcd's does", () => {
  for (const [name, option] of Object.entries(options)) {
    // That flag behaves like its counterpart in etcd, --peer-cert-allowed-cn.
    const isExtension = /etcd-ts extension/.test(option.help) && name !== "client-cert-allowed-cn";
    const isExtensionList = Array.isArray(option.default) && isExtension;
    assert.equal(option.merge !== undefined, isExtensionList, name);
  }
  assert.deepEqual(config("--peer-cert-allowed-cn=a", "--peer-cert-allowed-cn=b, c").peerCertAllowedCn, ["b", " c"]);
});

test("an item of a YAML list can contain a comma", () => {
  assert.deepEqual(fromFile('audit-prefixes: ["ou=a,dc=b/"]').auditPrefixes, ["ou=a,dc=b/"]);
});

test("spaces around the equals sign of a rate are ignored", () => {
  const rates = requestRates(config("--user-rates=alice =1, a=b = 2"));
  assert.deepEqual(
    rates.map(({ name, perSecond }) => `${name.toString()}:${perSecond}`),
    ["alice:1", "a=b:2"],
  );
});
