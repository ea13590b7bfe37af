/**
 * Compares our verdict on certificates, keys, revocation lists and file encodings with etcd's, on the client port, on the
 * peer port and as a client. etcd's verdicts on the fixed cases are recorded, so that the basic tier needs no Go;
 * UPDATE=1 records them again.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { chooseSeed, extendedTest, goProgram, packageRoot, Prng, test, isLongRun } from "../support/index.js";
import { directory } from "./certificates/certificate.js";
import { defaultScenario, filesOf } from "./certificates/scenario.js";
import { fixedCases, randomCase, type Case } from "./certificates/variations.js";
import { etcdVerdicts, OurVerdicts, roles, type Verdicts } from "./certificates/verdicts.js";

const randomCases = isLongRun() ? 20_000 : 1000;
const recordFile = join(directory, "etcd-verdicts.txt");

/**
 * Cases in which we may reject what etcd accepts: a pattern for the variation's name, and the cause that we must
 * report.
 */
const stricter: readonly (readonly [RegExp, string])[] = [
  [/time without seconds/, "x509: malformed validity"],
  [/empty key usage/, "parent certificate cannot sign this kind of certificate"],
  [/leaf: key P-224/, "tls: unsupported certificate curve (P-224)"],
  [/presents 16 old keys/, "certificate signed by unknown authority"],
  [/names with a trailing dot/, "certificate is valid for localhost."],
  // Go does not enforce this exclusion.
  [/^(?=.*IPv4-mapped address)(?=.*excludes IPv6)/, 'IP address "::ffff:127.0.0.1" is excluded by a constraint'],
];

/** Returns one character per role: "+" for accepted, "-" for rejected. */
const marks = (verdicts: Verdicts): string => roles.map((role) => (verdicts[role] === "" ? "+" : "-")).join("");

function recorded(): Map<string, string> {
  const lines = readFileSync(recordFile, "utf8").trimEnd().split("\n");
  return new Map(lines.map((line) => [line.slice(roles.length + 1), line.slice(0, roles.length)]));
}

/** Returns the undocumented differences from `expected`, which has etcd's marks for each case. */
async function differences(cases: readonly Case[], expected: readonly (string | undefined)[]): Promise<string[]> {
  const ours = new OurVerdicts(filesOf(defaultScenario(1)));
  const found = [];
  try {
    for (const [i, { name, files }] of cases.entries()) {
      const verdicts = await ours.evaluate(files);
      const isExplained = (error: string): boolean =>
        stricter.some(([when, cause]) => when.test(name) && error.includes(cause));
      const wrong = roles.filter((role, k) => {
        const error = verdicts[role];
        return expected[i]?.[k] === "+"
          ? error !== "" && !isExplained(error)
          : expected[i] === undefined || error === "";
      });
      if (wrong.length > 0) found.push(`${name}: etcd ${expected[i]}, ours ${marks(verdicts)} ${verdicts[wrong[0]!]}`);
    }
  } finally {
    await ours.close();
  }
  return found;
}

async function oracle(): Promise<string> {
  const program = await goProgram("certificate-oracle", join(directory, "oracle"));
  assert.ok(program !== null, "Go is missing");
  return program;
}

extendedTest("the recorded verdicts match etcd's", async () => {
  const cases = [...fixedCases()];
  const verdicts = await etcdVerdicts(
    await oracle(),
    cases.map(({ files }) => files),
  );
  const record = cases.map(({ name }, i) => `${marks(verdicts[i]!)} ${name}\n`).join("");
  if (process.env["UPDATE"] === "1") writeFileSync(recordFile, record);
  assert.equal(record, readFileSync(recordFile, "utf8"));
});

test("each variation gets etcd's recorded verdict in all three roles", async () => {
  const [cases, record] = [[...fixedCases()], recorded()];
  assert.deepEqual(
    await differences(
      cases,
      cases.map(({ name }) => record.get(name)),
    ),
    [],
  );
});

test("docs/internals/tls-internals.md lists every cause for which we are stricter than etcd", () => {
  const page = readFileSync(join(packageRoot, "docs", "internals", "tls-internals.md"), "utf8");
  assert.deepEqual(
    stricter.map(([, cause]) => cause).filter((cause) => !page.includes(cause)),
    [],
  );
});

extendedTest("random combinations get etcd's verdict in all three roles", async (t) => {
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  const harmless = new Set([...recorded()].filter(([, verdict]) => verdict.includes("+")).map(([name]) => name));
  const cases = Array.from({ length: randomCases }, () => randomCase(prng, harmless));
  const expected = (
    await etcdVerdicts(
      await oracle(),
      cases.map(({ files }) => files),
    )
  ).map(marks);
  const accepted = expected.filter((verdict) => verdict.includes("+")).length;
  t.diagnostic(`etcd accepts ${accepted} of ${cases.length} in some role`);
  assert.ok(accepted > cases.length / 4 && accepted < cases.length * 0.9, "the generator must produce both verdicts");
  assert.deepEqual(await differences(cases, expected), [], `SEED=${seed}`);
});
