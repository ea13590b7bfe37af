/**
 * etcd's own tests, which drive its program with its clients, on ours. Only the robustness tests run without TLS.
 * They use fixed ports, and so run in network namespaces of their own. LONG=1 runs all of them, which takes a quarter of an hour.
 */
import { spawnSync } from "node:child_process";
import { mkdir, symlink } from "node:fs/promises";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import {
  etcdBinaries,
  etcdTestFixtures,
  etcdTests,
  previousEtcdVersion,
  ourCommand,
  temporaryDir,
} from "../support/index.js";
import { goTestsPass } from "./go-tests.js";

const hasNamespaces = spawnSync("unshare", ["-n", "ip", "link", "set", "lo", "up"]).status === 0;
const isLong = process.env["LONG"] === "1";

/** Many tests come in kinds that differ by who speaks TLS: one of each is enough for every day. */
const tlsVariants = "(No|Peer|Auto)TLS|ClientTLSDisable|(Interactive|KeepAlive)ClientTLS";

/** Some run with one member and again with three, or with each kind of port by itself and again with several. */
const clusterSizeVariants = "^Test(KVGetStream|Role|User|Watch$)/PeerTLS";
const portVariants =
  "^TestConnectionMultiplexing/^Server(Non)?TLS$|^TestConnectionMultiplexing/SeparateHTTP/ServerNonTLS";

/**
 * Tests by patterns of their names, and how many of them and of their parts must pass at least. Of keys, leases and
 * maintenance the conformance suite compares every answer: tests of those are left to long runs. So is V3Metrics, which
 * counts watches whose program it has told to end and does not wait for.
 */
interface TestSelection {
  readonly short: string;
  readonly skipped: readonly string[];
  readonly passedMin: number;
}

const selections: Readonly<Record<"e2e" | "common", TestSelection>> = {
  e2e: {
    short:
      "^TestCtlV3(SerializableRead|Elect|GetRevokedCRL|LeaseKeepAlive|Lock|MakeMirror(WithWatchRev)?$|Member(Add(AsLearner)?|Update)$|Snapshot|Watch)|^TestEtcd(MultiPeer|Peer(Name|CN|MultiCN)Auth|UnixPeers|AdvertiseClientUnix|Deprecated)|^TestCurlV3(Watch|CipherSuitesValid)$|^Test(Gateway|GrpcProxy(AutoSync|TLSVersions)|ConnectionMultiplexing|EtcdTLSVersion|CtlV3AuthCertCN)$",
    skipped: [
      // They start ours on the folder of another release, or want etcd's example file. Mixed clusters have a run below.
      "Downgrade|Upgrade|MixVersions|ExampleConfig",
      // They open the file of etcd's database.
      "CorruptHash|InPlaceRecovery|DetectsCorruption|CompactHashCheck|DefragOffline|RestoreCompactionRevBump",
      "ConsistentIndex|ForceNewCluster_MemberCount",
      // They need the world outside, or a certain ID of the member, and fail with etcd as well.
      "PeerLocalAddr|GetFormat|HTTPHealthHandler",
    ],
    passedMin: 33,
  },
  common: {
    short:
      "^Test(Alarm|Auth(Enable|JWTOnly|LeaseLeases|MemberAdd)$|Endpoint|KVGet(NoQuorum|Stream)|MemberList|Role(Add|Delete)|User(Add|List)|WaitLeader|Watch)",
    skipped: [],
    passedMin: 25,
  },
};

/** The tests look for programs in a folder, and for other files beside the one in which they run. */
const prepareDirs = async (
  t: TestContext,
  name: string,
  programs: Readonly<Record<string, string>>,
): Promise<{ readonly bin: string; readonly cwd: string }> => {
  const dir = await temporaryDir();
  t.after(() => dir.remove());
  const [bin, cwd] = [join(dir.path, "bin"), join(dir.path, "tests", name)];
  await Promise.all([mkdir(bin), mkdir(cwd, { recursive: true })]);
  for (const [as, path] of Object.entries(programs)) await symlink(path, join(bin, as));
  // Keys, of JWT among others.
  await symlink(await etcdTestFixtures(), join(dir.path, "tests", "fixtures"));
  return { bin, cwd };
};

const inOwnNetwork = (...command: readonly string[]): readonly [string, ...string[]] => [
  ...(["unshare", "-n", "sh", "-c", 'ip link set lo up && exec "$0" "$@"'] as const),
  ...command,
];

const run = async (t: TestContext, name: "e2e" | "common"): Promise<void> => {
  const [cache, program] = [await etcdBinaries(), await etcdTests(name)];
  if (cache.kind !== "ready" || program === null) return t.skip("skipped: Go is missing");
  const { etcdctl, etcdutl } = cache.binaries;
  const { bin, cwd } = await prepareDirs(t, name, { etcd: ourCommand()[0]!, etcdctl, etcdutl });
  const { short, skipped, passedMin } = selections[name];
  const skipPattern = [...skipped, ...(isLong ? [] : [tlsVariants, clusterSizeVariants, portVariants])].join("|");
  const args = [`-bin-dir=${bin}`, "-test.timeout=0", `-test.skip=${skipPattern}`];
  await goTestsPass(t, {
    command: inOwnNetwork(program, ...args),
    ...(!isLong && { only: short }),
    passedMin,
    cwd,
    env: { E2E_TEST_MINIMAL: "true" },
  });
};

/** Members of etcd 3.6 and ours send each other snapshots. */
const runMixed = async (t: TestContext): Promise<void> => {
  const [cache, previous] = [await etcdBinaries(), await etcdBinaries(previousEtcdVersion)];
  const program = await etcdTests("e2e");
  if (cache.kind !== "ready" || previous.kind !== "ready" || program === null) return t.skip("skipped: Go is missing");
  const { etcdctl, etcdutl } = cache.binaries;
  const programs = { etcd: ourCommand()[0]!, "etcd-last-release": previous.binaries.etcd, etcdctl, etcdutl };
  const { bin, cwd } = await prepareDirs(t, "e2e", programs);
  await goTestsPass(t, {
    command: inOwnNetwork(program, `-bin-dir=${bin}`, "-test.timeout=0"),
    only: isLong ? "^TestMixVersions" : "^TestMixVersions.*/(LastVersion-|MinorityLastVersion)",
    passedMin: isLong ? 8 : 4,
    cwd,
  });
};

/** Their members of "the last release" are ours: the log of those that are etcd's says in which order all was done. */
const runRobustness = async (t: TestContext): Promise<void> => {
  const [cache, program] = [await etcdBinaries(), await etcdTests("robustness")];
  if (cache.kind !== "ready" || program === null) return t.skip("skipped: Go is missing");
  const { etcd, etcdctl, etcdutl } = cache.binaries;
  const programs = { etcd, "etcd-last-release": ourCommand()[0]!, etcdctl, etcdutl };
  const { bin, cwd } = await prepareDirs(t, "robustness", programs);
  await goTestsPass(t, {
    command: inOwnNetwork(program, `-bin-dir=${bin}`, "-test.timeout=0"),
    only: "^TestRobustnessExploratory$/.*/ClusterOfSize3",
    passedMin: 8,
    cwd,
    env: { RESULTS_DIR: cwd },
  });
};

// Much of their time is waiting, so they run beside each other.
describe("etcd's own tests", { concurrency: 2, skip: !hasNamespaces && "no network namespaces" }, () => {
  test("the e2e suite passes", (t) => run(t, "e2e"));
  test("the common suite passes", (t) => run(t, "common"));
  test("the mixed-version snapshot tests pass", runMixed);
  test("the robustness tests pass", { skip: !isLong && "LONG=1 runs them" }, runRobustness);
});
