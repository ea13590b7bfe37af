/**
 * Starts etcd and etcd-ts with 0, a negative and the largest value of each numeric flag in the option table. Whatever
 * then works on etcd must work here, and what etcd rejects must be rejected.
 *
 * The values that we accept are tried together. With LONG=1, each also gets its own pair of servers.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { loadConfig, options, UsageError } from "../../src/platform/config/index.js";
import {
  base64,
  callAt,
  etcdBinaries,
  freePorts,
  hangMs,
  Member,
  optionsWithFixedIds,
  ourCommand,
  readMetric,
  temporaryDir,
  until,
  skipUnlessLong,
} from "../support/index.js";

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" && cache.reason;
const skipLong = skip || skipUnlessLong;
const etcd = cache.kind === "ready" ? [cache.binaries.etcd] : [];

/** The spellings of each extreme. A flag gets the first that it can parse, or else the last. */
const extremes = {
  zero: ["0"],
  negative: ["-1s", "-1"],
  largest: ["2562047h", `${2n ** 64n - 1n}`, `${2n ** 63n - 1n}`, `${2 ** 32 - 1}`],
  // etcd's own arithmetic overflows for some of the largest values.
  large: ["1000h", `${10 * 2 ** 40}`, `${2 ** 31}`],
};

const numericOptions = Object.entries(options).filter(([, option]) => /^\d+$/.test(String(option.default)));
const isEtcdFlag = (flag: string): boolean =>
  numericOptions.some(([name, { help }]) => flag.startsWith(`--${name}=`) && !help.includes("etcd-ts extension"));

/** Values with which a member cannot take the steps, so that they would hide the effect of other flags. */
const crippling = ["--max-request-bytes=0", "--max-txn-ops=0", "--self-signed-cert-validity=0"];

/** Values that only etcd rejects. Here this one means the same as 0. */
const tolerated = ["--max-learners=-1"];

/** We reject this value, and etcd does not always exit with it. It has a test of its own. */
const negativeRetention = "--auto-compaction-retention=-1s";

/** Returns the exit code with which we reject the flag, or null if we accept it. */
function rejectionOf(flag: string): number | null {
  try {
    loadConfig([flag], {});
    return null;
  } catch (error) {
    return error instanceof UsageError ? 2 : 1;
  }
}

function flagsWith(values: readonly string[]): string[] {
  return numericOptions.map(([name]) => {
    const flags = values.map((value) => `--${name}=${value}`);
    return flags.find((flag) => rejectionOf(flag) !== 2) ?? flags.at(-1)!;
  });
}

const key = base64("key");
const steps: Readonly<Record<string, (member: Member) => Promise<unknown>>> = {
  start: (member) => member.ready(),
  put: ({ port }) => callAt(port, "KV/Put", { key }),
  txn: ({ port }) => callAt(port, "KV/Txn", { success: [{ request_put: { key } }] }),
  range: ({ port }) => callAt(port, "KV/Range", { key }),
  lease: ({ port }) => callAt(port, "Lease/LeaseGrant", { TTL: "600" }),
  compact: ({ port }) => callAt(port, "KV/Compact", { revision: "2", physical: true }),
  hash: ({ port }) => callAt(port, "Maintenance/HashKV", {}),
  defragment: ({ port }) => callAt(port, "Maintenance/Defragment", {}),
  user: ({ port }) => callAt(port, "Auth/UserAdd", { name: "user", password: "password" }),
  metrics: ({ port }) => readMetric(port, "etcd_server_has_leader"),
};

interface Outcome {
  readonly passed: readonly string[];
  /** The exit code if the server rejected its flags, and null if it ran or crashed. */
  readonly rejection: number | null;
  readonly log: string;
}

/** Starts a server and takes the steps. It is then killed, unless it `mustExit` by itself within `msMax`. */
async function outcomeOf(
  command: readonly string[],
  flags: readonly string[],
  msMax = hangMs,
  mustExit = false,
): Promise<Outcome> {
  const dir = await temporaryDir();
  const [port] = await freePorts(1);
  // These make the validity of certificates and the interval of hash checks take effect.
  const features = [
    "--peer-auto-tls",
    `--listen-peer-urls=https://127.0.0.1:${port}`,
    "--feature-gates=CompactHashCheck=true",
  ];
  const member = Member.launch(
    await optionsWithFixedIds(command, dir.path, [...features, "--unsafe-no-fsync", ...flags]),
  );
  const timer = setTimeout(() => void member.kill(), msMax);
  const passed: string[] = [];
  for (const [name, step] of Object.entries(steps))
    if (!member.hasExited)
      await step(member).then(
        () => passed.push(name),
        () => {},
      );
  if (mustExit) await member.exited;
  clearTimeout(timer);
  const { code } = await member.kill();
  await dir.remove();
  const log = member.log.join("\n");
  return { passed, rejection: /^(panic|fatal error): /m.test(log) ? null : code, log };
}

/** Time after which etcd counts as hung. If it was only slow, less is required of etcd-ts. */
const etcdMsMax = 15_000;

async function ourOutcome(flags: readonly string[]): Promise<Outcome> {
  // With this value, neither server can publish its attributes, so it never becomes ready.
  const outcome = await outcomeOf(ourCommand(), flags, flags.includes("--max-request-bytes=0") ? etcdMsMax : hangMs);
  assert.doesNotMatch(outcome.log, /Timeout\w+Warning|unexpected error/);
  return outcome;
}

for (const [extreme, values] of Object.entries(extremes)) {
  const flags = flagsWith(values);
  const accepted = flags.filter((flag) => rejectionOf(flag) === null);

  test(`${extreme}: a member works with all the values that it accepts`, async () => {
    const { passed, log } = await ourOutcome(accepted.filter((flag) => !crippling.includes(flag)));
    assert.deepEqual(passed, Object.keys(steps), log);
  });

  test(`${extreme}: etcd does not work with the values that we reject`, { skip }, async () => {
    for (const flag of flags.filter((flag) => isEtcdFlag(flag) && !accepted.includes(flag))) {
      if (flag === negativeRetention) continue;
      const { passed, rejection, log } = await outcomeOf(etcd, [flag], hangMs, true);
      if (rejection === null) assert.match(log, /^panic: /m, `${flag} passes ${passed.join()}`);
      else assert.equal(rejectionOf(flag), rejection, flag);
    }
  });

  test(`${extreme}: each value that we accept works as well as on etcd`, { skip: skipLong }, async (t) => {
    for (const flag of accepted.filter(isEtcdFlag)) {
      await t.test(flag, async (t) => {
        const [theirs, ours] = await Promise.all([outcomeOf(etcd, [flag], etcdMsMax), ourOutcome([flag])]);
        assert.equal(ours.rejection, tolerated.includes(flag) ? null : theirs.rejection, theirs.log.slice(-500));
        assert.deepEqual(
          theirs.passed.filter((name) => !ours.passed.includes(name)),
          [],
          ours.log,
        );
        if (theirs.passed.length < ours.passed.length)
          t.diagnostic(`${flag}: etcd passes only [${theirs.passed.join()}]`);
      });
    }
  });
}

test("we reject a negative retention, with which etcd panics or keeps no history", { skip }, async (t) => {
  assert.equal(rejectionOf(negativeRetention), 1);
  const dir = await temporaryDir();
  const member = Member.launch(await optionsWithFixedIds(etcd, dir.path, [negativeRetention]));
  t.after(() => member.kill().then(() => dir.remove()));
  try {
    await member.ready();
    await callAt(member.port, "KV/Put", { key });
    await callAt(member.port, "KV/Put", { key });
    // The loop ends when a read fails.
    const read = (): Promise<unknown> => callAt(member.port, "KV/Range", { key, revision: "2" });
    await until(() => read().then(() => false), "the previous revision is gone");
  } catch (error) {
    if (!String(error).includes("required revision has been compacted")) await member.waitForLog("panic: ");
  }
});
