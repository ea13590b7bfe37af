/** Tests etcdctl export and import against a member with tight limits. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { gzipSync } from "node:zlib";
import { base64, until } from "../../support/index.js";
import { programEnv, runProgram } from "../pair.js";
import { programPath, ToolHarness } from "./harness.js";

const harness = await ToolHarness.start(() => [
  "--max-txn-ops=5",
  "--max-request-bytes=3000000",
  "--prefix-rates=/slow/=4",
]);
after(() => harness.stop());

const record = (key: string, value: string): string =>
  `${JSON.stringify({ key: base64(key), value: base64(value) })}\n`;

const records = (prefix: string, count: number, value = "v"): string =>
  Array.from({ length: count }, (_, i) => record(`${prefix}${String(i).padStart(4, "0")}`, value)).join("");

/** Returns the keys and values under a prefix, in the format of `records`. */
const exported = async (prefix: string): Promise<string> =>
  (await harness.ctl("export", prefix)).replace(/"(create_revision|mod_revision|version)":\d+,|,"export_\w+":\w+/g, "");

test("imports a gzipped file in transactions that fit --max-txn-ops", async () => {
  const file = join(harness.directory, "keys.jsonl.gz");
  writeFileSync(file, gzipSync(records("/file/", 300)));
  assert.deepEqual(await harness.run(["import", file]), { stdout: "", stderr: "imported 300 keys\n", code: 0 });
  assert.equal(await exported("/file/"), records("/file/", 300));
});

test("rejects an export that lacks any line, unless --allow-partial is set", async () => {
  await harness.run(["import"], records("/partial/", 3));
  const lines = (await harness.ctl("export", "/partial/")).split(/(?<=\n)/);
  assert.equal(lines.length, 3);
  const select = (indexes: readonly number[]): string => indexes.map((index) => lines[index]).join("");
  await harness.ctl("del", "/partial/", "--prefix");
  for (const indexes of [[0], [0, 1], [0, 2], [1, 2], [0, 1, 0, 1, 2], [0, 1, 2, 0]]) {
    const { code, stderr } = await harness.run(["import"], select(indexes));
    assert.equal(code, 3, indexes.join());
    assert.match(stderr, /the export is incomplete.*--allow-partial/);
  }
  assert.equal(await exported("/partial/"), "");
  const partial = await harness.run(["import", "--allow-partial"], select([0, 1]));
  assert.match(partial.stderr, /^Warning: the export is incomplete.*\nimported 2 keys/);
  const unmarked = select([0, 1]).replace(',"export_start":true', "");
  for (const input of [select([2, 0, 1]), select([0, 1, 2, 0, 1, 2]), unmarked])
    assert.match((await harness.run(["import"], input)).stderr, /^imported/);
  assert.equal(await exported("/partial/"), records("/partial/", 3));
});

test("the output of export and of get -w json restores binary keys and values", async () => {
  const input = '{"key":"L2Jpbi//AA==","value":"gAD+"}\n';
  await harness.run(["import", "--encoding=base64"], input);
  for (const dump of [
    await harness.ctl("export", "/bin/"),
    await harness.ctl("get", "/bin/", "--prefix", "-w", "json"),
  ]) {
    assert.equal(await harness.ctl("del", "/bin/", "--prefix"), "1\n");
    await harness.run(["import", "-"], dump);
    assert.equal(await exported("/bin/"), input);
  }
});

test("the last of several records for a key wins", async () => {
  await harness.run(["import"], record("/twice", "first") + record("/twice", "second"));
  assert.equal(await exported("/twice"), record("/twice", "second"));
});

test("a value may be as large as the server allows", async () => {
  const input = records("/large/", 2, "v".repeat(2_500_000));
  assert.equal((await harness.run(["import"], input)).code, 0);
  assert.ok((await exported("/large/")) === input);
});

test("adapts to a small --max-request-bytes", async (t) => {
  const small = await ToolHarness.start(() => ["--max-request-bytes=30000"]);
  t.after(() => small.stop());
  assert.equal((await small.run(["import"], records("/a/", 20, "v".repeat(20_000)))).stderr, "imported 20 keys\n");
});

test("waits for a rate limit", async () => {
  // This put overdraws the rate limit by more than a second, so the server rejects the import's first transaction.
  await harness.ctl("put", "/slow/0000", "v".repeat(170_000));
  assert.equal((await harness.run(["import"], records("/slow/", 2))).stderr, "imported 2 keys\n");
});

test("an error at the end of the input means that nothing is written", async () => {
  const { code, stderr } = await harness.run(["import"], `${records("/cut/", 200)}{"key":"L2Ev`);
  assert.deepEqual([code, stderr], [3, "Error: line 201: the record is incomplete (no keys were written)\n"]);
  assert.equal(await exported("/cut/"), "");
});

test("the output of a failed export cannot be imported", async () => {
  const failed = await runProgram(programPath("etcdctl"), ["--endpoints=127.0.0.1:9", "export"], {
    env: { ETCDCTL_DIAL_TIMEOUT: "100ms", ETCDCTL_COMMAND_TIMEOUT: "100ms", PATH: programEnv["PATH"] },
  });
  assert.notEqual(failed.code, 0);
  assert.match((await harness.run(["import"], failed.stdout)).stderr, /the export that wrote this input failed/);
});

test("export keeps the password prompt out of its output, and warns if no key matches", async () => {
  const { stdout, stderr } = await harness.run(["--user=root", "export", "out.jsonl"], "secret\n");
  assert.equal(stdout, "");
  assert.match(stderr, /^Password: [^]*Warning: no keys begin with "out.jsonl"/);
});

test("warns about empty input", async () => {
  assert.match((await harness.run(["import"], "")).stderr, /^Warning: the input has no keys/);
});

test("a failure reports how many keys were written, and --skip resumes there", async () => {
  const input = records("/quota/", 40);
  await harness.ctl("quota", "set", "/quota/", "--keys=17");
  const failed = await harness.run(["import"], input);
  assert.equal(failed.code, 1);
  assert.match(
    failed.stderr,
    /quota.*\n.*key "\/quota\/0017".*--skip=18\.\n17 of 40 keys were written\. To resume, .* with --skip=17\.\n$/,
  );
  assert.equal(await exported("/quota/"), records("/quota/", 17));
  await harness.ctl("quota", "delete", "/quota/");
  assert.equal((await harness.run(["import", "--skip=17"], input)).stderr, "imported 23 keys\n");
  assert.equal(await exported("/quota/"), input);
  assert.equal((await harness.run(["import", "--skip=41"], input)).code, 128);
});

test("Ctrl-C reports how many keys were written", async () => {
  await harness.ctl("rate", "set", "/stop/", "20");
  const child = spawn(programPath("etcdctl"), [`--endpoints=${harness.endpoint}`, "import"], { env: programEnv });
  child.stdin.end(records("/stop/", 9000));
  // A range that starts before the prefix is not rate limited.
  const count = async (): Promise<number> => (await exported("/stop")).split("\n").length - 1;
  await until(async () => (await count()) > 0, "the first keys");
  child.kill("SIGINT");
  const [stderr, exit] = await Promise.all([text(child.stderr), once(child, "exit")]);
  assert.deepEqual(exit, [5, null]);
  assert.match(stderr, new RegExp(`^Error: interrupted\n${await count()} of 9000 keys were written\\.`));
});

test("makes a key that had a lease permanent only on request", async () => {
  const lease = (await harness.ctl("lease", "grant", "600")).split(" ")[1]!;
  await harness.ctl("put", "/leased/lock", "v", `--lease=${lease}`);
  await harness.ctl("put", "/leased/plain", "v");
  const input = await harness.ctl("export", "/leased/");
  const [lock, plain] = [record("/leased/lock", "v"), record("/leased/plain", "v")];
  for (const [flags, code, keys] of [
    [[], 7, plain],
    [["--only-missing"], 7, plain],
    [["--leased-keys=skip"], 0, plain],
    [["--leased-keys=permanent"], 0, lock + plain],
  ] as const) {
    await harness.ctl("del", "/leased/", "--prefix");
    const result = await harness.run(["import", ...flags], input);
    assert.deepEqual([result.code, await exported("/leased/")], [code, keys]);
    assert.equal(result.stderr.includes('Skipping "/leased/lock": it had a lease'), code === 7);
  }
});
