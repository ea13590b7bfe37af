/**
 * Tests the server process as operators see it: exit codes for invalid flags, signals, the data directory and its lock,
 * and startup from any working directory with an empty environment.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { constants, cp, mkdir, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { join } from "node:path";
import { after } from "node:test";
import {
  encodeMessage,
  etcdTest,
  freePorts,
  GrpcClient,
  hangMs,
  HttpClient,
  Member,
  ourCommand,
  readStatus,
  sourceBinaries,
  temporaryDir,
  test,
  waitForStorageVersion,
  type MemberOptions,
} from "../support/index.js";
import { Load } from "./crash-load.js";

const ours = ourCommand();

const dirRemovers: (() => Promise<void>)[] = [];
after(async () => {
  for (const remove of dirRemovers) await remove();
});

const newDir = async (): Promise<string> => {
  const dir = await temporaryDir();
  dirRemovers.push(dir.remove);
  return dir.path;
};

const newOptions = async (
  command: readonly string[],
  overrides: Partial<MemberOptions> = {},
): Promise<MemberOptions> => {
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  return { command, dataDir: join(await newDir(), "data"), clientPort, peerPort, ...overrides };
};

const put = async (port: number, key: string): Promise<void> => {
  const client = new GrpcClient(port);
  const request = encodeMessage("etcdserverpb.PutRequest", { key: Buffer.from(key).toString("base64") });
  const reply = await client.unary("/etcdserverpb.KV/Put", request);
  client.close();
  assert.equal(reply.status, 0, reply.message);
};

const count = async (port: number, key: string): Promise<number> => {
  const client = new GrpcClient(port);
  const request = encodeMessage("etcdserverpb.RangeRequest", { key: Buffer.from(key).toString("base64") });
  const reply = await client.unary("/etcdserverpb.KV/Range", request);
  client.close();
  return reply.messages[0]?.includes(key) === true ? 1 : 0;
};

/**
 * Waits for a process that should exit by itself, and returns its exit code and recent output. Kills it if it hangs.
 */
const waitForExit = async (member: Member): Promise<{ code: number | null; log: string }> => {
  const timer = setTimeout(() => member.signal("SIGKILL"), hangMs);
  const exit = await member.exited;
  clearTimeout(timer);
  return { code: exit.code, log: `${member.stdout}\n${member.log.slice(-30).join("\n")}` };
};

const isServing = (member: Member): boolean =>
  member.log.some((line) => line.includes("ready to serve client requests"));

/** Returns the Raft index of a new member's first put. */
const firstPutIndex = async (command: readonly string[]): Promise<unknown> => {
  const options = await newOptions(command);
  const member = await Member.start(options);
  await member.ready();
  await waitForStorageVersion(options.clientPort);
  await put(options.clientPort, "k");
  const { raftIndex } = await readStatus(options.clientPort);
  await member.stop();
  return raftIndex;
};

etcdTest("a new member writes as many initial entries as a real etcd", async (_, binaries) => {
  assert.equal(await firstPutIndex(ours), await firstPutIndex([binaries.etcd]));
});

interface FlagCase {
  readonly name: string;
  readonly args: (ports: { client: number; peer: number }) => readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

const flagCases: readonly FlagCase[] = [
  { name: "unknown flag", args: () => ["--no-such-flag"] },
  { name: "unknown flag with a value", args: () => ["--no-such-flag=1"] },
  { name: "removed experimental flag", args: () => ["--experimental-enable-v2v3=prefix"] },
  { name: "stray word", args: () => ["start"] },
  { name: "flag without its value", args: () => ["--name"] },
  { name: "invalid number", args: () => ["--heartbeat-interval=abc"] },
  { name: "negative unsigned number", args: () => ["--max-txn-ops=-1"] },
  { name: "number too large", args: () => ["--max-concurrent-streams=4294967296"] },
  { name: "quota that is not a number", args: () => ["--quota-backend-bytes=1GB"] },
  { name: "duration without unit", args: () => ["--grpc-keepalive-timeout=20"] },
  { name: "invalid boolean", args: () => ["--pre-vote=maybe"] },
  { name: "election timeout below five heartbeats", args: () => ["--election-timeout=400"] },
  { name: "election timeout too long", args: () => ["--election-timeout=60000"] },
  { name: "heartbeat of 0", args: () => ["--heartbeat-interval=0"] },
  { name: "cluster state", args: () => ["--initial-cluster-state=maybe"] },
  {
    name: "client URLs without advertised ones",
    args: ({ client }) => [`--listen-client-urls=http://127.0.0.1:${client}`],
  },
  { name: "URL without scheme", args: ({ client }) => [`--listen-client-urls=127.0.0.1:${client}`] },
  { name: "URL with a host name", args: () => ["--listen-peer-urls=http://example.com:1"] },
  { name: "URL with a path", args: () => ["--advertise-client-urls=http://127.0.0.1:1/path"] },
  { name: "URL without port", args: () => ["--listen-peer-urls=http://127.0.0.1"] },
  { name: "compaction mode", args: () => ["--auto-compaction-mode=sometimes"] },
  {
    name: "name not in the initial cluster",
    args: () => ["--name=other", "--initial-cluster=default=http://127.0.0.1:7"],
  },
  { name: "advertised URL not in the initial cluster", args: () => ["--initial-cluster=default=http://127.0.0.1:8"] },
  { name: "malformed initial cluster", args: () => ["--initial-cluster=nonsense"] },
  { name: "feature gate", args: () => ["--feature-gates=NoSuchGate=true"] },
  { name: "log level", args: () => ["--log-level=loud"] },
  { name: "log format", args: () => ["--log-format=xml"] },
  { name: "missing config file", args: () => ["--config-file=/nonexistent/etcd.yaml"] },
  { name: "variable shadowed by a flag", args: () => ["--name=a"], env: { ETCD_NAME: "b" } },
  { name: "bad variable", args: () => [], env: { ETCD_HEARTBEAT_INTERVAL: "abc" } },
  { name: "variable with an out-of-range number", args: () => [], env: { ETCD_MAX_TXN_OPS: "-5" } },
  { name: "help", args: () => ["--help"] },
  { name: "short help", args: () => ["-h"] },
  { name: "version", args: () => ["--version"] },
  { name: "version with one dash", args: () => ["-version"] },
];

const runFlagCase = async (command: readonly string[], flagCase: FlagCase): ReturnType<typeof waitForExit> => {
  const options = await newOptions(command, { env: { PATH: process.env["PATH"] ?? "", ...flagCase.env } });
  await mkdir(options.dataDir, { mode: 0o700 });
  const [client = 0, peer = 0, free = 0] = await freePorts(3);
  // A case that starts the server by mistake must not use the default ports.
  const given = flagCase.args({ client, peer });
  const has = (name: string): boolean => given.some((arg) => arg.startsWith(`--${name}`));
  const filler = [
    ...(has("data-dir") ? [] : [`--data-dir=${options.dataDir}`]),
    ...(has("listen-peer-urls") ? [] : [`--listen-peer-urls=http://127.0.0.1:${free}`]),
    ...(has("listen-client-urls") || has("advertise-client-urls")
      ? []
      : [`--listen-client-urls=http://127.0.0.1:${client}`, `--advertise-client-urls=http://127.0.0.1:${client}`]),
    ...(has("initial-advertise-peer-urls") ? [] : ["--initial-advertise-peer-urls=http://127.0.0.1:7"]),
    ...(has("initial-cluster") || has("name") ? [] : ["--initial-cluster=default=http://127.0.0.1:7"]),
  ];
  const isHelpOrVersion = given.some((arg) => /help|version|^-h$/.test(arg));
  const member = Member.launchBare(options, isHelpOrVersion || given[0] === "--name" ? given : [...filler, ...given]);
  return waitForExit(member);
};

etcdTest(`invalid flags produce etcd's exit codes (${flagCases.length} cases)`, async (_, binaries) => {
  const differing: string[] = [];
  for (const flagCase of flagCases) {
    const [etcd, other] = await Promise.all([runFlagCase([binaries.etcd], flagCase), runFlagCase(ours, flagCase)]);
    if (etcd.code === other.code) continue;
    differing.push(
      `${flagCase.name}: etcd ${etcd.code}, ours ${other.code}\n${etcd.log.slice(-500)}\n${other.log.slice(-500)}`,
    );
  }
  assert.deepEqual(differing, []);
});

/**
 * Returns a script for `node --require` that blocks the apply thread in a system call when it loads lmdb, and makes the
 * main thread wait until that has happened.
 */
const blockApplyThreadHook = (pipe: string): string => `
  const { subscribe } = require("node:diagnostics_channel");
  const { openSync, readSync } = require("node:fs");
  const { isMainThread } = require("node:worker_threads");
  const pipe = ${JSON.stringify(pipe)};
  const { dlopen } = process;
  process.dlopen = (module, file) => {
    if (/lmdb/.test(file)) readSync(openSync(pipe), Buffer.alloc(1));
    dlopen(module, file);
  };
  if (isMainThread) subscribe("worker_threads", () => openSync(pipe, "w"));
`;

test("a rejected start does not terminate the apply thread, which would abort while lmdb is loading", async () => {
  const dir = await newDir();
  const [pipe, hook] = [join(dir, "pipe"), join(dir, "hook.cjs")];
  execFileSync("mkfifo", [pipe]);
  await writeFile(hook, blockApplyThreadHook(pipe));
  const options = await newOptions([process.execPath, "--require", hook, sourceBinaries.etcd]);
  const exitCodes = { "--no-such-flag": 2, "--log-level=loud": 2, "--election-timeout=400": 1, "--version=true": 0 };
  for (const [flag, expected] of Object.entries(exitCodes)) {
    const { code, log } = await waitForExit(Member.launchBare(options, [flag]));
    assert.equal(code, expected, `${flag}: ${log}`);
  }
});

test("--version prints the version that tools parse", async () => {
  const member = Member.launchBare(await newOptions(ours), ["--version"]);
  assert.equal((await member.exited).code, 0);
  assert.match(member.stdout, /^etcd Version: 3\.7\.5\nGit SHA: .+\nGo Version: \S.*\nGo OS\/Arch: \S+\/\S+\n/);
});

test("stdout and stderr, which are shared with other processes, stay in blocking mode", async () => {
  const member = await Member.start(await newOptions(ours));
  await member.ready();
  for (const output of [1, 2]) {
    const flags = /^flags:\s*(\d+)/m.exec(await readFile(`/proc/${member.pid}/fdinfo/${output}`, "utf8"))![1]!;
    assert.equal(parseInt(flags, 8) & constants.O_NONBLOCK, 0, `output ${output}`);
  }
  await member.kill();
});

test("exits with 1 and names the port if it is in use", async () => {
  const options = await newOptions(ours);
  const taken = createServer();
  await new Promise<void>((resolve) => taken.listen(options.clientPort, "127.0.0.1", resolve));
  const { code, log } = await waitForExit(Member.launch(options));
  taken.close();
  assert.equal(code, 1);
  assert.ok(log.includes(String(options.clientPort)), "the port is named");
});

const stopBy = async (member: Member, signal: NodeJS.Signals): Promise<void> => {
  member.signal(signal);
  assert.deepEqual(await member.exited, { code: null, signal }, "the process is terminated by the signal itself");
};

for (const signal of ["SIGTERM", "SIGINT"] as const) {
  test(`${signal} stops an idle member that has an open connection`, async () => {
    const options = await newOptions(ours);
    const member = await Member.start(options);
    await put(options.clientPort, "kept");
    const http = new HttpClient(options.clientPort);
    await http.send({ method: "GET", path: "/health" });
    await stopBy(member, signal);
    http.close();
    const restarted = await Member.start(options);
    assert.equal(await count(options.clientPort, "kept"), 1);
    await restarted.kill();
  });
}

test("SIGTERM under load loses nothing", async () => {
  const options = await newOptions(ours);
  const member = await Member.start(options);
  const load = new Load(
    { port: options.clientPort, seed: 1, round: 0, connections: 4, writersPerConnection: 8, reachAt: 500 },
    1,
  );
  const running = load.run();
  await Promise.race([load.reached, running]);
  await stopBy(member, "SIGTERM");
  await running;
  const restarted = await Member.start(options);
  const unique = load.writes.filter(
    ({ revision, changes }) => revision !== null && changes[0]?.key.startsWith("unique/"),
  );
  assert.ok(unique.length > 50);
  for (const { changes } of unique.slice(-50)) assert.equal(await count(options.clientPort, changes[0]?.key ?? ""), 1);
  await restarted.kill();
});

test("a second process on the same data directory is rejected and the first keeps running", async () => {
  const options = await newOptions(ours);
  const first = await Member.start(options);
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const second = Member.launch({ ...options, clientPort, peerPort });
  const { code, log } = await waitForExit(second);
  assert.equal(code, 1, log.slice(-2000));
  assert.equal(isServing(second), false);
  await put(options.clientPort, "still");
  assert.equal(await count(options.clientPort, "still"), 1);
  await first.kill();
});

etcdTest("with adoption turned off, etcd's data directory is rejected and left as it is", async (_, binaries) => {
  const options = await newOptions([binaries.etcd]);
  const etcd = await Member.start(options);
  await put(options.clientPort, "theirs");
  await etcd.stop();
  const before = await readdir(join(options.dataDir, "member"), { recursive: true });
  const member = Member.launch({ ...options, command: ours, flags: ["--adopt-etcd-data-dir=false"] });
  const { code, log } = await waitForExit(member);
  assert.equal(code, 1, log.slice(-2000));
  assert.equal(isServing(member), false);
  assert.match(log, /etcdutl convert --data-dir/);
  assert.deepEqual(
    (await readdir(join(options.dataDir, "member"), { recursive: true })).toSorted(),
    [...before, "lock"].toSorted(),
  );
  const again = await Member.start(options);
  assert.equal(await count(options.clientPort, "theirs"), 1);
  await again.kill();
});

for (const missing of ["wal", "db"] as const) {
  test(`a data directory without its ${missing} is rejected instead of bootstrapped again`, async () => {
    const options = await newOptions(ours);
    const first = await Member.start(options);
    await put(options.clientPort, "precious");
    await first.stop();
    const memberDir = join(options.dataDir, "member");
    const parts = (await readdir(memberDir)).filter((name) =>
      missing === "wal" ? name === "wal" : /^db|^snap/.test(name),
    );
    assert.ok(parts.length > 0, "the files to remove exist");
    const savedDir = await newDir();
    for (const part of parts) {
      await cp(join(memberDir, part), join(savedDir, part), { recursive: true });
      await rm(join(memberDir, part), { recursive: true });
    }
    const second = Member.launch(options);
    const { code, log } = await waitForExit(second);
    assert.equal(code, 1, log.slice(-2000));
    assert.equal(isServing(second), false);
    for (const part of parts) await cp(join(savedDir, part), join(memberDir, part), { recursive: true });
    const third = await Member.start(options);
    assert.equal(await count(options.clientPort, "precious"), 1, "the data is intact once the files are put back");
    await third.kill();
  });
}

test("the data directory is created with mode 0700", async () => {
  const options = await newOptions(ours);
  const member = await Member.start(options);
  for (const dir of [options.dataDir, join(options.dataDir, "member")]) {
    assert.equal((await stat(dir)).mode & 0o777, 0o700, dir);
  }
  await member.kill();
});

test("--wal-dir holds the WAL, which is found again after a restart", async () => {
  const walDir = join(await newDir(), "wal-elsewhere");
  const options = await newOptions(ours, { flags: [`--wal-dir=${walDir}`] });
  const member = await Member.start(options);
  await put(options.clientPort, "kept");
  await member.kill();
  assert.ok((await readdir(walDir)).length > 0);
  const restarted = await Member.start(options);
  assert.equal(await count(options.clientPort, "kept"), 1);
  await restarted.kill();
});

test("a restart ignores --initial-cluster, --initial-cluster-state and --initial-cluster-token", async () => {
  const options = await newOptions(ours);
  const member = await Member.start(options);
  await put(options.clientPort, "kept");
  await member.stop();
  const changed = [
    "--initial-cluster=other=http://127.0.0.1:1,default=http://127.0.0.1:7",
    "--initial-cluster-state=existing",
  ];
  const restarted = await Member.start({
    ...options,
    advertisePeerUrl: "http://127.0.0.1:7",
    flags: [...changed, "--initial-cluster-token=another"],
  });
  assert.equal(await count(options.clientPort, "kept"), 1);
  await restarted.kill();
});

test("starts with an empty environment and resolves a relative data directory against the working directory", async () => {
  const cwd = await newDir();
  const options = await newOptions(ours, { env: {}, cwd, dataDir: "relative.etcd" });
  const member = await Member.start(options);
  await put(options.clientPort, "kept");
  assert.equal((await stat(join(cwd, "relative.etcd", "member"))).isDirectory(), true);
  await checkHealthyLog(member);
  await member.stop();
});

/** Checks that stderr has one JSON object per line and that none has level error. */
const checkHealthyLog = async (member: Member): Promise<void> => {
  for (const line of member.log) {
    const entry = JSON.parse(line) as { level?: string; ts?: string; caller?: string; msg?: string };
    assert.match(entry.level ?? "", /^(debug|info|warn)$/, line);
    assert.match(entry.ts ?? "", /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d+(Z|[+-]\d\d:?\d\d)$/, line);
    assert.equal(typeof entry.msg, "string", line);
    assert.match(entry.caller ?? "", /^\S+\/\S+:\d+$/, line);
  }
};

test("environment variables configure the server like flags", async () => {
  const options = await newOptions(ours);
  const url = `http://127.0.0.1:${options.clientPort}`;
  const peer = `http://127.0.0.1:${options.peerPort}`;
  const member = Member.launchBare(
    {
      ...options,
      env: {
        PATH: process.env["PATH"] ?? "",
        ETCD_NAME: "by-variable",
        ETCD_DATA_DIR: options.dataDir,
        ETCD_LISTEN_CLIENT_URLS: url,
        ETCD_ADVERTISE_CLIENT_URLS: url,
        ETCD_LISTEN_PEER_URLS: peer,
        ETCD_INITIAL_ADVERTISE_PEER_URLS: peer,
        ETCD_INITIAL_CLUSTER: `by-variable=${peer}`,
      },
    },
    [],
  );
  await member.ready();
  const http = new HttpClient(options.clientPort);
  const reply = await http.send({ method: "POST", path: "/v3/cluster/member/list", body: Buffer.from("{}") });
  assert.ok(reply.body.includes('"by-variable"'), reply.body.toString());
  http.close();
  await member.kill();
});
