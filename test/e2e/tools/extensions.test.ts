/** Tests the extension commands of etcdctl, and how users discover the extensions of all three programs. */
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { candidates, execute, type Command } from "../../../src/tools/cli/index.js";
import { etcdctl } from "../../../src/tools/etcdctl/index.js";
import { etcdutl } from "../../../src/tools/etcdutl/index.js";
import { base64, callAt, freePorts, type JsonObject } from "../../support/index.js";
import { runInProcess } from "../run-in-process.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";
import { programEnv, runProgram } from "../pair.js";
import { programPath, ToolHarness } from "./harness.js";

const harness = await ToolHarness.start();
after(() => harness.stop());

const put = (key: string, value: string): Promise<unknown> =>
  callAt(harness.member.port, "KV/Put", { key: base64(key), value: base64(value) });

/** Runs `top` while writing `key`, until the output shows the key's prefix. Returns that output. */
async function topWhileWriting(key: string, endpoints: string): Promise<string> {
  for (let attempt = 0; attempt < 100; attempt++) {
    const top = { isRunning: true };
    const result = runOwnEtcdctl([`--endpoints=${endpoints}`, "top", "--interval=100ms"]).finally(
      () => (top.isRunning = false),
    );
    while (top.isRunning) await put(key, "1");
    const { stdout } = await result;
    if (stdout.includes("PREFIX")) return stdout;
  }
  return assert.fail("top never showed a prefix");
}

test("top, --tree and diff escape control characters in keys and values", async () => {
  const hostile = "\x1b]0;title\x07\u009b2J\r\u202e\x7f";
  const key = `/t/${hostile}\n/x`;
  await put(key, `${hostile}\n`);
  await put(`${key}/binary`, "\0");
  const outputs = [
    await harness.ctl("get", "--tree"),
    await harness.ctl("get", "--tree", "-w", "json"),
    await harness.ctl("diff", "1"),
    await topWhileWriting(key, harness.endpoint),
  ];
  for (const output of outputs) {
    assert.match(output, /\\x1b]0;title\\+x07/);
    assert.doesNotMatch(output, /[^\P{Cc}\n\t]|\u202e/u);
  }
});

test("top fits 80 columns with long endpoints and keys", async () => {
  const longEndpoint = `http://${harness.endpoint}/${"x".repeat(90)}`;
  const lines = (await topWhileWriting(`/${"k".repeat(200)}`, longEndpoint)).split("\n");
  assert.match(lines[1]!, /^http:\/\/127.*….* leader /);
  assert.equal(Math.max(...lines.map((line) => line.length)), 80);
});

test("top -w json prints one object per update, and formats that it lacks are rejected", async () => {
  const updatesOf = async (...args: string[]) =>
    (await harness.ctl("top", "--interval=50ms", "-w", "json", ...args))
      .split(/(?<=\n)/)
      .map(
        (line) => JSON.parse(line) as { time: string; members: JsonObject[]; load: JsonObject; changes: JsonObject },
      );
  assert.equal((await updatesOf("--count=3")).length, 3);
  const [update, ...others] = await updatesOf();
  assert.deepEqual([Object.keys(update!), others], [["time", "members", "load", "changes"], []]);
  const { endpoint, role, lag, dbBytes, callsPerSecond, error } = update!.members[0]!;
  assert.deepEqual([endpoint, role, lag, error], [harness.endpoint, "leader", 0, null]);
  assert.deepEqual([typeof dbBytes, typeof callsPerSecond], ["number", "number"]);
  assert.deepEqual(update!.changes, { prefixes: [], keys: [], error: null });
  assert.match(await harness.ctl("top", "--interval=1ms", "-w", "table"), /^ENDPOINT/);
  for (const format of ["fields", "protobuf"])
    assert.equal(
      (await harness.run(["top", "-w", format])).stderr,
      `Error: ${format} not supported as output format\n`,
    );
});

test("top --count=-1 continues until its reader leaves", async () => {
  const line = `${programPath("etcdctl")} --endpoints=${harness.endpoint} top -w json --interval=1ms --count=-1 | head -n 4`;
  const { stdout } = await runProgram("/bin/sh", ["-c", line], { env: { PATH: programEnv["PATH"] } });
  assert.equal(stdout.match(/^\{"time".*\}$/gm)?.length, 4);
});

test("--debug masks passwords and tokens", async () => {
  const printed = async (...flags: string[]): Promise<string[]> => {
    const { stderr } = await harness.run(["--debug", ...flags, "get", "k"]);
    assert.doesNotMatch(stderr, /secret/);
    return stderr.match(/^ETCDCTL_(AUTH_JWT_TOKEN|PASSWORD|USER)=.+/gm)!.map((line) => line.slice("ETCDCTL_".length));
  };
  assert.deepEqual(await printed("--user=ann:secret:secret"), ["USER=ann:(not shown)"]);
  assert.deepEqual(await printed("--user=ann", "--password=secret\nsecret"), ["PASSWORD=(not shown)", "USER=ann"]);
  assert.deepEqual(await printed("--auth-jwt-token=secret"), ["AUTH_JWT_TOKEN=(not shown)"]);
});

test("top fails if it cannot get the status of any endpoint", async () => {
  const closed = `127.0.0.1:${(await freePorts(1))[0]}`;
  const args = [`--endpoints=${closed}`, "top", "--interval=10ms", "--command-timeout=200ms"];
  const { code, stdout, stderr } = await runProgram(programPath("etcdctl"), args, {
    env: { PATH: programEnv["PATH"] },
  });
  assert.match(stdout, /clients unknown: no status\nchanges unknown/);
  assert.deepEqual([code, stderr.trimEnd().split("\n").at(-1)], [1, "Error: could not get the status of any endpoint"]);
});

test("--tree honors --limit and -w json, and rejects flags that it cannot honor", async () => {
  for (const key of ["/u/a/", "/u/a/1", "/u/b/", "/u/c/d/e", "/u/f"]) await put(key, "");
  assert.equal(await harness.ctl("get", "--tree", "/u/", "--limit=2"), "/u/\n  a/\n    1\n");
  const json = async (...args: string[]): Promise<unknown> =>
    JSON.parse(await harness.ctl("get", "--tree", "-w", "json", ...args));
  const a = { name: "a/", key: base64("/u/a/"), children: [{ name: "1", key: base64("/u/a/1") }] };
  const b = { name: "b/", key: base64("/u/b/"), children: [] };
  const c = { name: "c/", children: [{ name: "d/", children: [{ name: "e", key: base64("/u/c/d/e") }] }] };
  const f = { name: "f", key: base64("/u/f") };
  assert.deepEqual(await json("/u/", "--limit=5"), { tree: [{ name: "/u/", children: [a, b, c, f] }], more: false });
  assert.deepEqual(await json("/u/", "--limit=3"), { tree: [{ name: "/u/", children: [a, b] }], more: true });
  assert.deepEqual(await json("/none"), { tree: [], more: false });
  assert.match(
    (await harness.run(["get", "--tree", "--sort-by=VALUE"])).stderr,
    /--sort-by cannot be combined with --tree/,
  );
});

test("edit creates a key only if the file was saved, and leaves no temporary file", async () => {
  const TMPDIR = join(harness.directory, "tmp");
  mkdirSync(TMPDIR);
  const edit = async (EDITOR: string): Promise<string[]> => {
    const args = [`--endpoints=${harness.endpoint}`, "edit", "/new"];
    const { stdout, stderr } = await runProgram(programPath("etcdctl"), args, {
      env: { ...programEnv, EDITOR, TMPDIR },
    });
    return [stdout + stderr, await harness.ctl("get", "/new"), ...readdirSync(TMPDIR)];
  };
  assert.deepEqual(await edit("true"), ["not changed\n", ""]);
  assert.deepEqual(await edit("false"), ["Error: the editor failed: false\n", ""]);
  assert.deepEqual(await edit("touch"), ["OK\n", "/new\n\n"]);
  const [message = "", stored] = await edit('f() { echo important > "$1"; false; }; f');
  assert.equal(readFileSync(/your value is in (\S+)/.exec(message)?.[1] ?? "", "utf8"), "important\n");
  assert.equal(stored, "/new\n\n");
});

test("quota set warns that an empty prefix limits all keys", async () => {
  assert.match((await harness.run(["quota", "set", "", "--keys=100000"])).stderr, /this quota limits all keys/);
  await harness.ctl("quota", "delete", "");
});

test("quota set prints the resulting limits, and warns when it removes one", async () => {
  const set = async (...flags: string[]): Promise<string> => {
    const { stdout, stderr } = await harness.run(["quota", "set", "/q/", ...flags]);
    return stdout + stderr;
  };
  assert.equal(await set("--keys=10"), "Quota of /q/ set: 10 keys, unlimited bytes\n");
  assert.match(
    await set("--bytes=5"),
    /^Quota of \/q\/ set: unlimited keys, 5 bytes\nWarning: removed the limit of 10 keys/,
  );
  const sizes = { "50MB": 50e6, "1.5 GiB": 1.5 * 2 ** 30, "2Ki": 2048, "3k": 3000, "7B": 7, "0x1b": 27 };
  for (const [size, bytes] of Object.entries(sizes))
    assert.equal(await set(`--bytes=${size}`), `Quota of /q/ set: unlimited keys, ${bytes} bytes\n`);
  for (const size of ["5XB", "-1", "1,5GB", "0.1B"])
    assert.match(await set(`--bytes=${size}`), /^Error: invalid argument/);
  assert.equal(await harness.ctl("quota", "list"), '"/q/", 0 keys, 0 of 27 bytes\n');
});

/** The expected extensions, by tool and parent command. */
const extensions: readonly (readonly [() => Command, string, readonly string[]])[] = [
  [etcdctl, "", ["console", "diff", "doctor", "du", "edit", "export", "import", "quota", "rate", "revert", "top"]],
  [etcdctl, "role", ["anonymous", "exclude", "include", "inclusions"]],
  [etcdctl, "get", ["--tree"]],
  [etcdutl, "", ["check", "convert", "disk-check"]],
  [etcdutl, "snapshot", ["list", "salvage", "verify"]],
  [
    etcdutl,
    "snapshot restore",
    ["--backup-encryption-key-file", "--backup-to", "--history", "--to-revision", "--to-time"],
  ],
  [etcdutl, "snapshot status", ["--backup-encryption-key-file"]],
  [etcdutl, "hashkv", ["--backup-encryption-key-file"]],
];

for (const [tool, parent, names] of extensions) {
  test(`help, completion and suggestions include the extensions of ${tool.name} ${parent}`, async () => {
    const path = parent.split(" ").filter(Boolean);
    const run = (last: string): ReturnType<typeof runInProcess> =>
      runInProcess("", () => execute(tool(), [...path, last], {}));
    const [, section = ""] = (await run("--help")).stdout.split(/^etcd-ts extension \w+:\n/m);
    assert.deepEqual(section.match(/(?<=^ +)\S+/gm), names);
    for (const name of names) {
      assert.ok(
        candidates(tool(), path, name.slice(0, -1)).lines.some((line) => line.startsWith(`${name}\t`)),
        name,
      );
      const { stderr, code } = await run(`${name.slice(0, -1)}z`);
      assert.match(stderr, new RegExp(`Did you mean this\\?\n(\t.*\n)*\t${name}\n`));
      assert.equal(code, 1);
    }
  });
}

test("extensions do not make abbreviations of etcd's commands ambiguous", () => {
  assert.deepEqual(
    ["t", "r"].map((word) => etcdctl().find([word]).command.name),
    ["txn", "role"],
  );
  assert.equal(etcdutl().find(["c"]).command.name, "completion");
});

test("etcd --help lists the extension flags in its last section", async () => {
  const { stdout } = await runProgram(programPath("etcd"), ["--help"]);
  const [etcds = "", ours = ""] = stdout.split("\netcd-ts extension flags:\n");
  for (const name of ["audit-log", "backend-compression", "backup-to", "prefix-rates", "rejoin-after-loss"])
    assert.deepEqual(
      [etcds, ours].map((part) => part.includes(`\n  --${name}`)),
      [false, true],
      name,
    );
  assert.doesNotMatch(ours, /^\S/m);
});
