/**
 * Runs etcd's own tests, which drive the server binary with etcd's clients, against etcd-ts. The tests use fixed ports,
 * so each suite runs in its own network namespace. LONG=1 runs all of them, which takes about 20 minutes.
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
  temporaryDirOf,
} from "../support/index.js";
import { goTestsPass } from "./go-tests.js";

const hasNamespaces = spawnSync("unshare", ["-n", "ip", "link", "set", "lo", "up"]).status === 0;
const isLong = process.env["LONG"] === "1";

/** Many tests have variants that differ only in where TLS is used. Short runs skip all but one. */
const tlsVariants = "(No|Peer|Auto)TLS|ClientTLSDisable|(Interactive|KeepAlive)ClientTLS";

/**
 * Short runs also skip variants that differ only in cluster size (one or three members) or in the combination of ports.
 */
const clusterSizeVariants = "^Test(KVGetStream|Role|User|Watch$)/PeerTLS";
const portVariants =
  "^TestConnectionMultiplexing/^Server(Non)?TLS$|^TestConnectionMultiplexing/SeparateHTTP/ServerNonTLS|^TestWatchDelayForEvent/^(TLS|Separate)";

/**
 * Selects tests by name patterns, and sets the minimum number of tests and subtests that must pass. Tests of keys,
 * leases and maintenance are left to long runs, because the conformance suite already compares those responses. So is
 * V3Metrics, which counts watches without waiting for the client process that it has stopped.
 */
interface TestSelection {
  readonly short: string;
  readonly skipped: readonly string[];
  readonly passedMin: number;
}

const selections: Readonly<Record<"e2e" | "common", TestSelection>> = {
  e2e: {
    short:
      "^TestCtlV3(SerializableRead|Elect|GetRevokedCRL|LeaseKeepAlive|Lock|MakeMirror(WithWatchRev)?$|Member(Add(AsLearner)?|Update)$|Snapshot|Watch)|^TestEtcd(MultiPeer|Peer(Name|CN|MultiCN)Auth|UnixPeers|AdvertiseClientUnix|Deprecated)|^TestCurlV3(Watch|CipherSuitesValid)$|^Test(Gateway|GrpcProxy(AutoSync|TLSVersions)|ConnectionMultiplexing|EtcdTLSVersion|CtlV3AuthCertCN|WatchDelayForEvent|HTTPLivezReadyzHandler)$",
    skipped: [
      // These start the server on another release's data directory, or need etcd's example config file. Mixed clusters
      // are tested separately below.
      "Downgrade|Upgrade|MixVersions|ExampleConfig",
      // These open the database file directly as bbolt.
      "CorruptHash|InPlaceRecovery|DetectsCorruption|CompactHashCheck|DefragOffline|RestoreCompactionRevBump",
      "ConsistentIndex|ForceNewCluster_MemberCount|HTTPLivezReadyzHandler/corrupt",
      // These need an external network or a particular member ID, and fail with etcd too.
      "PeerLocalAddr|GetFormat|HTTPHealthHandler",
    ],
    passedMin: 33,
  },
  common: {
    short:
      "^Test(Alarm|DefragmentWithRootAuth|Auth(Enable|JWTOnly|LeaseLeases|MemberAdd)$|Endpoint|KVGet(NoQuorum|Stream)|MemberList|Role(Add|Delete)|User(Add|List)|WaitLeader|Watch)",
    skipped: [],
    passedMin: 25,
  },
};

/**
 * Creates the layout that the tests expect: the binaries in one directory, and the fixtures next to the working
 * directory.
 */
const prepareDirs = async (
  t: TestContext,
  name: string,
  programs: Readonly<Record<string, string>>,
): Promise<{ readonly bin: string; readonly cwd: string }> => {
  const dir = temporaryDirOf(t);
  const [bin, cwd] = [join(dir, "bin"), join(dir, "tests", name)];
  await Promise.all([mkdir(bin), mkdir(cwd, { recursive: true })]);
  for (const [as, path] of Object.entries(programs)) await symlink(path, join(bin, as));
  // The fixtures contain keys, including those for JWT.
  await symlink(await etcdTestFixtures(), join(dir, "tests", "fixtures"));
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

/** Runs the tests in which etcd 3.6 members and etcd-ts members send each other snapshots. */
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

/** The regression scenarios that need no failpoint inside the program. */
const regressions = "^TestRobustnessRegression$/^Issue(13766|15220|15271|20221)$";

/** Runs robustness tests on etcd-ts alone, or with etcd-ts as the "last release" members of an etcd cluster. */
const runRobustness = async (
  t: TestContext,
  members: "etcd-ts" | "mixed",
  only: string,
  passedMin: number,
): Promise<void> => {
  const [cache, program] = [await etcdBinaries(), await etcdTests("robustness")];
  if (cache.kind !== "ready" || program === null) return t.skip("skipped: Go is missing");
  const { etcd, etcdctl, etcdutl } = cache.binaries;
  const ours = ourCommand()[0]!;
  const servers = members === "mixed" ? { etcd, "etcd-last-release": ours } : { etcd: ours };
  const { bin, cwd } = await prepareDirs(t, "robustness", { ...servers, etcdctl, etcdutl });
  await goTestsPass(t, {
    command: inOwnNetwork(program, `-bin-dir=${bin}`, "-test.timeout=0"),
    only,
    passedMin,
    // The faults are random, so a retry would hide a violation.
    isRetried: false,
    cwd,
    env: { RESULTS_DIR: cwd },
  });
};

// The suites spend much of their time waiting, so they run concurrently.
describe("etcd's own tests", { concurrency: 2, skip: !hasNamespaces && "no network namespaces" }, () => {
  test("the e2e suite passes", (t) => run(t, "e2e"));
  test("the common suite passes", (t) => run(t, "common"));
  test("the mixed-version snapshot tests pass", runMixed);
  const long = { skip: !isLong && "LONG=1 runs them" };
  test("the robustness tests pass on etcd-ts alone", long, (t) =>
    runRobustness(t, "etcd-ts", "^TestRobustnessExploratory$", 16),
  );
  test("the robustness regression tests pass on etcd-ts alone", long, (t) =>
    runRobustness(t, "etcd-ts", regressions, 5),
  );
  test("the robustness tests pass on mixed clusters", long, (t) =>
    runRobustness(t, "mixed", "^TestRobustnessExploratory$/.*/ClusterOfSize3", 8),
  );
});
