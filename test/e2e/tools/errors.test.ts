/** Runs every etcdctl and etcdutl command under I/O errors. None may print a stack trace or a raw Node error. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, cpSync, mkdirSync, openSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { gzipSync } from "node:zlib";
import { execute, type Command } from "../../../src/tools/cli/index.js";
import { etcdctl } from "../../../src/tools/etcdctl/index.js";
import { etcdutl } from "../../../src/tools/etcdutl/index.js";
import { hangMs, until } from "../../support/index.js";
import { runInProcess } from "../run-in-process.js";
import { programEnv } from "../pair.js";
import { programPath, ToolHarness } from "./harness.js";

const harness = await ToolHarness.start((directory) => ["--bcrypt-cost=4", `--backup-to=${directory}/backup`]);
after(() => harness.stop());
const tempPath = (name: string): string => join(harness.directory, name);
mkdirSync(tempPath("directory"));
writeFileSync(tempPath("garbage"), "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n");
writeFileSync(tempPath("empty"), "");
await harness.member.waitForLog("the backup has a snapshot");
for (const key of ["k", "/busy/k", "/busy/k"]) await harness.ctl("put", key, "v");
await harness.ctl("compaction", "3");
await harness.ctl("snapshot", "save", tempPath("snapshot.db"));
await harness.member.stop();
cpSync(tempPath("data"), tempPath("stopped"), { recursive: true, filter: (path) => !path.includes(".sock") });
await harness.restart();
const lease = (await harness.ctl("lease", "grant", "100000")).split(" ")[1]!;

/**
 * Arguments for the commands that need some. `<name>` is a path in the temporary directory. Commands that would run for
 * a minute or more, or would lock out the other commands, get arguments that they reject given the server's state.
 */
const argumentsOf: Readonly<Record<string, string>> = {
  "etcdctl get": "k",
  "etcdctl put": "k v",
  "etcdctl del": "other",
  "etcdctl compaction": "3",
  "etcdctl watch": "/busy/k --rev=4",
  "etcdctl lock": "lock --ttl=1",
  "etcdctl elect": "election me",
  "etcdctl make-mirror": `${harness.endpoint} --rev=2`,
  "etcdctl move-leader": "1",
  "etcdctl check perf": "--prefix=/busy/",
  "etcdctl check datascale": "--prefix=/busy/",
  "etcdctl completion": "bash",
  "etcdctl lease grant": "100",
  "etcdctl lease revoke": "1",
  "etcdctl lease timetolive": lease,
  "etcdctl lease keep-alive": lease,
  "etcdctl member add": "m --learner --peer-urls=http://127.0.0.1:1,nonsense",
  "etcdctl member remove": "1",
  "etcdctl member promote": "1",
  "etcdctl member update": "1 --peer-urls=http://127.0.0.1:1",
  "etcdctl downgrade validate": "3.6",
  "etcdctl downgrade enable": "3.0",
  "etcdctl snapshot save": "<saved.db>",
  "etcdctl snapshot status": "<snapshot.db>",
  "etcdctl snapshot restore": "<snapshot.db> --data-dir <restored-by-etcdctl>",
  "etcdctl user add": "u:pw",
  "etcdctl user get": "u",
  "etcdctl user passwd": "u --interactive=false",
  "etcdctl user delete": "other",
  "etcdctl user grant-role": "u r",
  "etcdctl user revoke-role": "u r",
  "etcdctl role add": "r",
  "etcdctl role get": "r",
  "etcdctl role delete": "other",
  "etcdctl role grant-permission": "r read k",
  "etcdctl role revoke-permission": "r k",
  "etcdctl role include": "r other",
  "etcdctl role exclude": "r other",
  "etcdctl import": "<empty>",
  "etcdctl edit": "k",
  "etcdctl diff": "3",
  "etcdctl revert": "k --from <snapshot.db>",
  "etcdctl top": "--interval=1ms",
  "etcdctl quota set": "/q/ --keys=1",
  "etcdctl quota delete": "/q/",
  "etcdctl rate set": "/q/ 1",
  "etcdctl rate delete": "/q/",
  "etcdutl completion": "bash",
  "etcdutl check": "--data-dir <stopped>",
  "etcdutl convert": "--data-dir <stopped> --to=etcd --output-dir <converted>",
  "etcdutl defrag": "--data-dir <stopped>",
  "etcdutl disk-check": "--data-dir <stopped> --duration=100ms",
  "etcdutl migrate": "--data-dir <stopped> --target-version=3.7",
  "etcdutl hashkv": "<snapshot.db>",
  "etcdutl snapshot status": "<snapshot.db>",
  "etcdutl snapshot restore": "<snapshot.db> --data-dir <restored>",
  "etcdutl snapshot events": "<snapshot.db> 6b",
  "etcdutl snapshot list": "<backup>",
  "etcdutl snapshot verify": "<backup>",
};

const runnable = (command: Command): Command[] => [
  ...(command.spec.run === undefined ? [] : [command]),
  ...command.commands.flatMap(runnable),
];
const commands = [etcdctl(), etcdutl()].flatMap(runnable);

/** Returns the command line, starting with the tool's name. `pathOf` resolves `<name>`. */
function lineOf({ path }: Command, pathOf: (name: string) => string = tempPath): string[] {
  const words = `${path} ${argumentsOf[path] ?? ""}`.trim().split(" ");
  const endpoints = path.startsWith("etcdctl") ? [`--endpoints=${harness.endpoint}`] : [];
  return [...words.map((word) => word.replace(/^<(.*)>$/, (_, name: string) => pathOf(name))), ...endpoints];
}

const rawError =
  /^\s+at |node:|\bE[A-Z]{3,}\b(?<!ERRORS?|ENDPOINT)|\bERR_|error:[\dA-F]{8}:|[a-z]Error\b|internal error/m;

function assertClean(line: readonly string[], stderr: string): void {
  assert.doesNotMatch(stderr, rawError, `${line.join(" ")}:\n${stderr}`);
}

async function runProcess(
  line: readonly string[],
  stdin: number | "ignore",
  stdout: number,
): Promise<{ stderr: string; end: unknown }> {
  const [tool, ...args] = line;
  const env = { ...programEnv, EDITOR: "true" };
  const program = programPath(tool === "etcdctl" ? tool : "etcdutl");
  const child = spawn(program, args, { env, stdio: [stdin, stdout, "pipe"], timeout: hangMs });
  const [stderr] = await Promise.all([text(child.stderr!), once(child, "exit")]);
  assertClean(line, stderr);
  return { stderr, end: child.exitCode ?? child.signalCode };
}

/** Runs the command in this process, which is cheaper than spawning one. Returns its exit code. */
async function runHere(line: readonly string[]): Promise<number> {
  const [tool, ...args] = line;
  const { stderr, code } = await runInProcess("", () =>
    execute(tool === "etcdctl" ? etcdctl() : etcdutl(), args, { PATH: programEnv["PATH"], EDITOR: "true" }),
  );
  assertClean(line, stderr);
  return code;
}

/**
 * Gives locks and elections fresh names, because a command that fails leaves its key behind until the lease expires.
 */
const withNames = (line: readonly string[], suffix: string): string[] =>
  line.map((word, i) => (i > 1 && /^(lock|election)$/.test(word) ? word + suffix : word));

test("the table names only commands that exist", () => {
  const paths = new Set(commands.map(({ path }) => path));
  assert.deepEqual(
    Object.keys(argumentsOf).filter((path) => !paths.has(path)),
    [],
  );
});

test("output to a full disk is reported in one line", async (t) => {
  const full = openSync("/dev/full", "w");
  t.after(() => closeSync(full));
  const reported = new Set<string>();
  for (const command of commands) {
    const { stderr, end } = await runProcess(lineOf(command), "ignore", full);
    if (end !== 0 && stderr.endsWith("Error: write /dev/stdout: no space left on device\n")) reported.add(command.path);
  }
  for (const path of ["get", "watch", "export", "top", "snapshot save", "help"])
    assert.ok(reported.has(`etcdctl ${path}`), path);
  for (const path of ["hashkv", "check", "snapshot list"]) assert.ok(reported.has(`etcdutl ${path}`), path);
});

test("a snapshot on a full disk is reported in one line", async () => {
  symlinkSync("/dev/full", tempPath("full.db.part"));
  const { stderr, code } = await harness.run(["snapshot", "save", tempPath("full.db")]);
  assert.deepEqual([code, stderr.trimEnd().split("\n").at(-1)], [5, "Error: write: no space left on device"]);
});

test("a closed pipe terminates the command silently, by SIGPIPE", async (t) => {
  execFileSync("mkfifo", [tempPath("pipe")]);
  const reader = openSync(tempPath("pipe"), "r+");
  const pipe = openSync(tempPath("pipe"), "w");
  closeSync(reader);
  t.after(() => closeSync(pipe));
  const exitStatuses = new Map<string, unknown>();
  for (const command of commands)
    exitStatuses.set(command.path, (await runProcess(withNames(lineOf(command), "2"), "ignore", pipe)).end);
  for (const path of ["etcdctl get", "etcdctl watch", "etcdctl export", "etcdutl hashkv"])
    assert.equal(exitStatuses.get(path), "SIGPIPE", path);
});

test("a directory, a file of the wrong kind or an impossible path in place of each path argument", async () => {
  for (const command of commands) {
    for (const [, name] of (argumentsOf[command.path] ?? "").matchAll(/<(.*?)>/g)) {
      for (const wrong of ["directory", "garbage", "garbage/below", "x".repeat(300)]) {
        // Fresh for each run, since commands may write to them.
        const scratch = tempPath(`scratch-${crypto.randomUUID()}`);
        mkdirSync(join(scratch, "directory", "occupied"), { recursive: true });
        cpSync(tempPath("garbage"), join(scratch, "garbage"));
        const line = lineOf(command, (one) => (one === name ? join(scratch, wrong) : tempPath(one)));
        const code = await runHere(line);
        if (command.name !== "save" || wrong !== "garbage") assert.notEqual(code, 0, line.join(" "));
      }
    }
  }
});

test("a directory in place of standard input", async (t) => {
  const [directory, output] = [openSync(tempPath("directory"), "r"), openSync("/dev/null", "w")];
  t.after(() => [directory, output].forEach(closeSync));
  for (const words of ["put k", "txn", "import", "watch -i", "user add x", "user passwd u", "get k --user=u"]) {
    const { end } = await runProcess(
      ["etcdctl", ...words.split(" "), `--endpoints=${harness.endpoint}`],
      directory,
      output,
    );
    assert.notEqual(end, 0, words);
  }
});

test("unusable key and certificate files, and malformed endpoints", async () => {
  const isOffline = ({ path }: Command): boolean =>
    /^etcdutl|help|version|options|completion|snapshot (status|restore)/.test(path);
  const shortTimeouts = ["--dial-timeout=1ms", "--command-timeout=1ms"];
  for (const file of ["directory", "garbage", "empty", "missing"].map(tempPath)) {
    for (const command of commands) {
      if ("backup-encryption-key-file" in { ...command.spec.flags, ...command.spec.extensionFlags })
        assert.notEqual(await runHere([...lineOf(command), `--backup-encryption-key-file=${file}`]), 0, command.path);
      if (isOffline(command)) continue;
      assert.notEqual(
        await runHere([...lineOf(command), ...shortTimeouts, `--cert=${file}`, `--key=${file}`]),
        0,
        command.path,
      );
    }
  }
  for (const endpoint of ["http://", "127.0.0.1:99999", "[::1", "ftp://127.0.0.1:1"])
    assert.notEqual(await runHere(["etcdctl", "get", "k", ...shortTimeouts, `--endpoints=${endpoint}`]), 0);
});

for (const signal of ["SIGINT", "SIGTERM"] as const) {
  test(`etcdutl removes its temporary directory on ${signal}`, async () => {
    const TMPDIR = tempPath(signal);
    mkdirSync(TMPDIR);
    // Concatenated gzip members are one stream, which takes seconds to decompress.
    const padding = Array<Buffer>(1000).fill(gzipSync(Buffer.alloc(1 << 20)));
    writeFileSync(tempPath("large.gz"), Buffer.concat([gzipSync(readFileSync(tempPath("snapshot.db"))), ...padding]));
    const child = spawn(programPath("etcdutl"), ["snapshot", "status", tempPath("large.gz")], {
      env: { ...programEnv, TMPDIR },
    });
    const exited = once(child, "exit");
    await until(() => readdirSync(TMPDIR).length > 0, "the temporary directory");
    child.kill(signal);
    assert.deepEqual(await exited, [null, signal]);
    await until(() => readdirSync(TMPDIR).length === 0, "its removal");
  });
}
