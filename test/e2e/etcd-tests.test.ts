/**
 * Runs etcd's own tests, which drive the server binary with etcd's clients, against etcd-ts. LONG=1 runs all of them,
 * which takes about 20 minutes. Those that need an idle machine are in alone/.
 */
import { describe, test, type TestContext } from "node:test";
import { etcdBinaries, previousEtcdVersion, isLongRun } from "../support/index.js";
import { etcdSuitePasses, namespacesSkip } from "./etcd-suite.js";

/** Many tests have variants that differ only in where TLS is used. Short runs skip all but one. */
const tlsVariants = "(No|Peer|Auto)TLS|ClientTLSDisable|(Interactive|KeepAlive)ClientTLS";

/**
 * Short runs also skip variants that differ only in cluster size (one or three members) or in the combination of ports.
 */
const clusterSizeVariants = "^Test(KVGetStream|Role|User|Watch$)/PeerTLS";
const portVariants =
  "^TestConnectionMultiplexing/^Server(Non)?TLS$|^TestConnectionMultiplexing/SeparateHTTP/ServerNonTLS";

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
      "^TestCtlV3(SerializableRead|Elect|GetRevokedCRL|LeaseKeepAlive|Lock|MakeMirror(WithWatchRev)?$|Member(Add(AsLearner)?|Update)$|Snapshot|Watch)|^TestEtcd(MultiPeer|Peer(Name|CN|MultiCN)Auth|UnixPeers|AdvertiseClientUnix|Deprecated)|^TestCurlV3(Watch|CipherSuitesValid)$|^Test(Gateway|GrpcProxy(AutoSync|TLSVersions)|ConnectionMultiplexing|EtcdTLSVersion|CtlV3AuthCertCN|HTTPLivezReadyzHandler)$",
    skipped: [
      // These start the server on another release's data directory, or need etcd's example config file. Mixed clusters
      // are tested separately below.
      "Downgrade|Upgrade|MixVersions|V2DeprecationSnapshot|ExampleConfig",
      // These open the database file directly as bbolt.
      "CorruptHash|InPlaceRecovery|DetectsCorruption|CompactHashCheck|DefragOffline|RestoreCompactionRevBump",
      "ConsistentIndex|ForceNewCluster_MemberCount|HTTPLivezReadyzHandler/corrupt|EtctlutlMigrate",
      // This one requires the metrics of Go's runtime. metrics.test.ts compares all names with etcd's.
      "NoMetricsMissing",
      // These need an external network or a particular member ID, and fail with etcd too.
      "PeerLocalAddr|GetFormat|HTTPHealthHandler",
      // These are in alone/.
      "^TestWatchDelay|CertCNWithWithConcurrentOperation",
    ],
    passedMin: 31,
  },
  common: {
    short:
      "^Test(Alarm|DefragmentWithRootAuth|Auth(Enable|JWTOnly|LeaseLeases|MemberAdd)$|Endpoint|KVGet(NoQuorum|Stream)|MemberList|Role(Add|Delete)|User(Add|List)|WaitLeader|Watch)",
    skipped: [
      // This one reads the debug output of Go's HTTP/2 library in the server's log output.
      "^TestAuthority$",
      // etcd has not implemented these.
      "^Test(Downgrade|MoveLeader|Snapshot)With(No|Invalid|Root|User)Auth$",
    ],
    passedMin: 25,
  },
};

const run = (t: TestContext, suite: "e2e" | "common"): Promise<void> => {
  const { short, skipped, passedMin } = selections[suite];
  return etcdSuitePasses(t, {
    suite,
    ...(!isLongRun() && { only: short }),
    skipped: [...skipped, ...(isLongRun() ? [] : [tlsVariants, clusterSizeVariants, portVariants])],
    passedMin,
    env: { E2E_TEST_MINIMAL: "true" },
  });
};

/** Runs the tests in which etcd 3.6 members and etcd-ts members send each other snapshots. */
const runMixed = async (t: TestContext): Promise<void> => {
  const previous = await etcdBinaries(previousEtcdVersion);
  if (previous.kind !== "ready") return t.skip(previous.reason);
  await etcdSuitePasses(t, {
    suite: "e2e",
    servers: { "etcd-last-release": previous.binaries.etcd },
    only: isLongRun() ? "^TestMixVersions" : "^TestMixVersions.*/(LastVersion-|MinorityLastVersion)",
    passedMin: isLongRun() ? 8 : 4,
  });
};

// The suites spend much of their time waiting, so they run concurrently.
describe("etcd's own tests", { concurrency: 2, skip: namespacesSkip }, () => {
  test("the e2e suite passes", (t) => run(t, "e2e"));
  test("the common suite passes", (t) => run(t, "common"));
  test("the mixed-version snapshot tests pass", runMixed);
});
