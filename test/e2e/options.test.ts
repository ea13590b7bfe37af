/**
 * Compares our options with a real etcd's. Every flag in etcd's help must exist with the same default, every flag of
 * ours must be one of etcd's or a listed extension, and a member started without options must log the same values. The
 * help texts are our own, which help.test.ts checks.
 */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import {
  invalidArguments as refusedArguments,
  invalidFiles,
} from "../../src/platform/config/invalid-configs.test-support.js";
import { helpText, options, type OptionName } from "../../src/platform/config/index.js";
import {
  etcdBinaries,
  Member,
  optionsWithFixedIds,
  ourCommand,
  temporaryDir,
  temporaryDirOf,
} from "../support/index.js";
import { runProgram, startPair } from "./pair.js";

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : false;
const etcd = cache.kind === "ready" ? cache.binaries.etcd : "";

const extensionFlags: readonly string[] = [
  "backend-check-interval",
  "backend-compression",
  "auto-maintenance",
  "node-http-server",
  "prefix-rates",
  "user-rates",
  "adopt-etcd-data-dir",
  "discard-v2-data",
  "force-new-cluster-keep-wal",
  "divergence-check",
  "auto-withdraw",
  "load-accounting",
  "contain-growth",
  "metrics-key-names",
  "withdraw-when-isolated",
  "leader-priority",
  "serve-as-learner",
  "rejoin-after-loss",
  "wait-for-peers",
  "check-membership",
  "expected-history",
  "auth-root-password-file",
  "client-cert-allowed-cn",
  "client-skip-client-san-verification",
  "audit-log",
  "audit-methods",
  "audit-prefixes",
  "audit-rotation-config-json",
  "backup-to",
  "backup-interval",
  "backup-retention",
  "backup-encryption-key-file",
  "backup-s3-sse",
  "backup-s3-sse-kms-key-id",
];
/** Flags that etcd's help lists but its command line rejects. */
const onlyInHelp = ["discovery", "discovery-proxy"];

/** Defaults that etcd's help displays differently, by flag: what etcd displays, and why ours differs. */
const helpDefaultExceptions: Readonly<Partial<Record<OptionName, readonly [shown: string | undefined, why: string]>>> =
  {
    cors: ["*", "no web page may call the API unless the flag is given"],
    "data-dir": ["${name}.etcd", "derived from --name when empty, as the help text says"],
    "initial-cluster": ["default=http://localhost:2380", "derived from --name and the peer URLs when empty"],
    "max-concurrent-streams": ["math.MaxUint32", "the same number"],
    "backend-batch-interval": ["", "0 means the default in both"],
    "compaction-batch-limit": ["1000", "0 lets the latency of requests set the pace"],
    "watch-progress-notify-interval": ["10m", "0 means this value in both"],
    "log-rotation-config-json": [
      '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
      "the same JSON, with spaces",
    ],
    "bootstrap-defrag-threshold-megabytes": [undefined, "etcd's help shows no default"],
    "compaction-sleep-interval": [undefined, "etcd's help shows no default"],
    "downgrade-check-time": [undefined, "etcd's help shows no default"],
    "snapshot-catchup-entries": [undefined, "etcd's help shows no default"],
    "enable-grpc-gateway": [undefined, "etcd's help shows no default"],
  };

/** Returns each flag in a help text with its displayed default, or undefined if none is displayed. */
const parseHelp = (help: string): Map<string, string | undefined> => {
  const flags = new Map<string, string | undefined>();
  for (const [, name = "", shown] of help.matchAll(/^ {2}--([a-z0-9-]+)(?: (.*))?$/gm)) {
    if (name !== "version" && name !== "config-file") flags.set(name, shown?.replace(/^'(.*)'$/, "$1"));
  }
  return flags;
};

const asOptionName = (flag: string): OptionName | undefined => (flag in options ? (flag as OptionName) : undefined);

/** Returns whether our option parses `shown` to its default value. */
const isDefault = (name: OptionName, shown: string | undefined): boolean => {
  const option = options[name];
  const text = shown ?? (option.isBoolean ? "false" : undefined);
  if (text === undefined) return false;
  const print = option.print as (value: unknown) => string;
  return print(option.parse(text)) === print(option.default);
};

test("every flag in etcd's help exists with the same default", { skip }, async () => {
  const { stdout, stderr } = await runProgram(etcd, ["--help"]);
  const theirs = parseHelp(stdout + stderr);
  assert.ok(theirs.size > 100);
  const problems: string[] = [];
  for (const [flag, shown] of theirs) {
    const name = asOptionName(flag);
    if (name === undefined) {
      if (!onlyInHelp.includes(flag)) problems.push(`--${flag} is missing`);
      continue;
    }
    const exception = helpDefaultExceptions[name];
    const isSame = exception === undefined ? isDefault(name, shown) : exception[0] === shown;
    if (!isSame) problems.push(`--${flag}: etcd shows ${shown}, our default is ${String(options[name].default)}`);
  }
  assert.deepEqual(problems, []);
  const [shared = [], extensions = []] = helpText()
    .split("\netcd-ts extension flags:\n")
    .map((section) => [...parseHelp(section).keys()]);
  assert.deepEqual(
    shared.filter((flag) => !theirs.has(flag)),
    [],
  );
  assert.deepEqual(extensions.toSorted(), extensionFlags.toSorted());
});

test("etcd accepts each of our shared flags with our default", { skip }, async () => {
  const shared = Object.entries(options).filter(([name]) => !extensionFlags.includes(name));
  const flags = shared.map(([name, option]) => {
    const print = option.print as (value: unknown) => string;
    // etcd cannot express our default, which allows no origin.
    return name === "cors" ? "--cors=*" : `--${name}=${print(option.default)}`;
  });
  // With --version, etcd parses the flags, prints the version and exits without starting anything.
  const { code, stdout, stderr } = await runProgram(etcd, [...flags, "--version"]);
  assert.equal(code, 0, stderr);
  assert.match(stdout, /^etcd Version/);
  for (const flag of onlyInHelp) {
    assert.equal((await runProgram(etcd, [`--${flag}=`, "--version"])).code, 2);
    const [program = "", ...args] = ourCommand();
    assert.equal((await runProgram(program, [...args, `--${flag}=`, "--version"])).code, 2);
  }
});

/** Returns the fields of the startup log line that reports the configuration. */
const startLine = (member: Member): Record<string, unknown> => {
  const line = member.log.find((each) => each.includes('"starting an etcd server"'));
  assert.ok(line !== undefined, "no log line reports the configuration");
  return JSON.parse(line) as Record<string, unknown>;
};

/** Fields that depend on the build, the time or the location, and so are not compared. */
const environmentFields = [
  "ts",
  "caller",
  "git-sha",
  "go-version",
  "max-cpu-set",
  "data-dir",
  "listen-peer-urls",
  "listen-client-urls",
];
const loggedDifferently: Readonly<Record<string, string>> = {
  cors: "etcd allows every origin by default",
  "quota-backend-bytes": "etcd logs the default that 0 selects",
  "auto-compaction-retention": "etcd logs it as a duration",
  "discovery-endpoints": "etcd logs an empty list as an empty string",
};

/** Returns the names of the fields that both servers log with different values. */
const differingFields = (theirs: Record<string, unknown>, ours: Record<string, unknown>): string[] => {
  const shared = Object.keys(theirs).filter((name) => name in ours && !environmentFields.includes(name));
  assert.ok(shared.length > 30, shared.join());
  return shared.filter((name) => JSON.stringify(theirs[name]) !== JSON.stringify(ours[name])).toSorted();
};

test("a member without options starts with etcd's values", { skip }, async () => {
  const pair = await startPair(etcd, ourCommand());
  const [theirs, ours] = [startLine(pair.etcd.member), startLine(pair.ours.member)];
  await pair.stop();
  assert.deepEqual(differingFields(theirs, ours), Object.keys(loggedDifferently).toSorted());
});

/**
 * Non-default settings, in the form that environment variables use. Durations also have the nanoseconds that a config
 * file uses.
 */
const settings: Readonly<Record<string, string | readonly [text: string, nanoseconds: number]>> = {
  "auto-compaction-mode": "revision",
  "auto-compaction-retention": "5",
  "compact-hash-check-time": ["2m0s", 120e9],
  "corrupt-check-time": ["1h0m0s", 3600e9],
  cors: "http://a.test:1",
  "downgrade-check-time": ["7s", 7e9],
  "election-timeout": "900",
  "feature-gates": "LeaseCheckpoint=true",
  "heartbeat-interval": "90",
  "host-whitelist": "a.test",
  "initial-cluster-token": "shop",
  "initial-election-tick-advance": "false",
  "max-concurrent-streams": "77",
  "max-learners": "3",
  "max-request-bytes": "2000000",
  "max-snapshots": "3",
  "max-wals": "4",
  "pre-vote": "false",
  "quota-backend-bytes": "500000000",
  "snapshot-catchup-entries": "40",
  "snapshot-count": "500",
};
const stringSettings = ["auto-compaction-retention"];

const asVariables = (all: typeof settings): NodeJS.ProcessEnv => {
  const variables: NodeJS.ProcessEnv = {};
  for (const [name, value] of Object.entries(all))
    variables[`ETCD_${name.toUpperCase().replaceAll("-", "_")}`] = String([value].flat()[0]);
  return variables;
};

const asFile = (all: typeof settings): string =>
  Object.entries(all)
    .map(
      ([name, value]) => `${name}: ${stringSettings.includes(name) ? `"${String(value)}"` : [value].flat().at(-1)}\n`,
    )
    .join("");

test("environment variables and config file keys have the same effect as in etcd", { skip }, async (t) => {
  const dir = temporaryDirOf(t);
  /** Returns the configuration that a member logs when it is configured by environment variables or by a file. */
  const loggedConfig = async (command: readonly string[], dataDir: string, isFile: boolean) => {
    const options = await optionsWithFixedIds(command, dataDir);
    const all = {
      ...settings,
      "data-dir": dataDir,
      "listen-client-urls": `http://127.0.0.1:${options.clientPort}`,
      "listen-peer-urls": `http://127.0.0.1:${options.peerPort}`,
      "advertise-client-urls": "http://127.0.0.1:9",
      "initial-advertise-peer-urls": "http://127.0.0.1:7",
      "initial-cluster": "default=http://127.0.0.1:7",
    };
    const file = `${dataDir}.yml`;
    await writeFile(file, asFile(all));
    const env = { PATH: process.env["PATH"], ...(isFile ? {} : asVariables(all)) };
    const member = Member.launchBare({ ...options, env }, isFile ? [`--config-file=${file}`] : []);
    await member.waitForLog("starting an etcd server");
    await member.kill();
    return startLine(member);
  };
  for (const isFile of [false, true]) {
    const theirs = await loggedConfig([etcd], join(dir, `etcd-${isFile}`), isFile);
    const ours = await loggedConfig(ourCommand(), join(dir, `ours-${isFile}`), isFile);
    // These two fields are formatted differently, as they are without any settings.
    const expectedDifferences = ["auto-compaction-retention", "discovery-endpoints"];
    assert.deepEqual(differingFields(theirs, ours), expectedDifferences, isFile ? "file" : "variables");
  }
});

/** Ephemeral ports, so that an etcd that gets as far as listening conflicts with nothing. */
const freeListeners = [
  "--listen-peer-urls=http://127.0.0.1:0",
  "--listen-client-urls=http://127.0.0.1:0",
  "--advertise-client-urls=http://127.0.0.1:1",
];

/** Runs etcd with arguments that it should reject. Returns its exit code and its error output as plain text. */
const runRejected = async (args: readonly string[]): Promise<readonly [number, string]> => {
  const { code, stderr } = await runProgram(etcd, args);
  const errors = stderr.split("\n").map((line) => {
    const isLogged = line.startsWith("{") && line.includes('"error":');
    return isLogged ? (JSON.parse(line) as { error: string }).error : line;
  });
  return [code, errors.join("\n")];
};

test(
  "etcd rejects the arguments that our unit tests list as invalid, with the same exit code and message",
  { skip },
  async () => {
    const dir = await temporaryDir();
    for (const [args, code, text] of refusedArguments) {
      const listeners = args.some((arg) => arg.includes("-urls")) ? [] : freeListeners;
      const [theirs, output] = await runRejected([`--data-dir=${dir.path}`, ...listeners, ...args]);
      assert.deepEqual([theirs, output.includes(text)], [code, true], `${args.join(" ")}: ${output}`);
    }
    await dir.remove();
  },
);

test("etcd rejects the config files that our unit tests list as invalid, with the same message", { skip }, async () => {
  const dir = await temporaryDir();
  const path = join(dir.path, "etcd.yml");
  for (const [what, [content, text]] of Object.entries(invalidFiles)) {
    await writeFile(path, content);
    const [code, output] = await runRejected(["--config-file", path]);
    assert.deepEqual([code, output.includes(text)], [1, true], `${what}: ${output}`);
  }
  await dir.remove();
});
