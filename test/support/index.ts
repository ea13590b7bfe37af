/**
 * Shared helpers for tests that span directories: real etcd binaries, member processes, raw protocol clients and seeded
 * randomness. Nothing under src/ may import this.
 *
 * const cluster = await Cluster.start([ourCommand(), ourCommand(), ourCommand()]);
 * t.after(() => cluster.stop());
 * await cluster.members[0]!.call("KV/Put", { key: base64("a"), value: base64("1") });
 */
export {
  alertsProgram,
  apiserverTests,
  cached,
  clientv3Program,
  failInCi,
  etcdBinaries,
  etcdctlGuide,
  etcdTestFixtures,
  etcdTests,
  etcdVersion,
  previousEtcdVersion,
  goProgram,
  kubernetesObjectsProgram,
  type CacheResult,
  type EtcdBinaries,
} from "./etcd-cache.js";
export { extendedTest, isLongRun, skipUnlessLong, test } from "../../src/platform/base/test-tier.test-support.js";
export { etcdTest, testWithBoth } from "./etcd-test.js";
export { callAt, callOn, putWithLease } from "./call.js";
export { canMockLimits, MemoryCgroup, withMockLimits } from "./cgroup.js";
export { Cluster, ClusterMember, clusterStarter, stableLeaderFlags } from "./cluster.js";
export { condaPackage, condaPackageInPlace } from "./conda-cache.js";
export { runWithOwnDns, serveDns } from "./dns-server.js";
export { FaultyNetwork } from "./faulty-network.js";
export { frame, GrpcClient, unframe, type GrpcReply, type RawCall } from "./grpc.js";
export { GrpcStream } from "./grpc-stream.js";
export { HttpClient, type HttpReply, type HttpRequest } from "./http.js";
export { LineStream } from "./line-stream.js";
export {
  addressFlags,
  freePorts,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourCommand,
  useManyCores,
  type MemberOptions,
} from "./member.js";
export { metricBecomes, readMetric } from "./metric.js";
export { packageRoot } from "./package-root.js";
export {
  errorCodes,
  FrameFlag,
  FrameKind,
  hpackField,
  hpackString,
  rawFrame,
  RawHttp2,
  requestBlock,
  setting,
  uint32,
} from "./raw-http2.js";
export { installWithoutOptional } from "./plain-install.js";
export { nodeBinDir, nodeVersions } from "./node-cache.js";
export { npmTools } from "./npm-cache.js";
export { npmEnvironment } from "./npm-environment.js";
export { anonymousMemoryBytes, connectionOwner, sleepCount, socketCount } from "./process-stats.js";
export { pythonWith } from "./python-cache.js";
export { Prng } from "./prng.js";
export { ourBinaries, ourBinDir, sourceBinaries } from "./programs.js";
export { chooseSeed, isReplay, newSeed } from "../../src/platform/base/seed.test-support.js";
export {
  base64,
  decodeMessage,
  encodeMessage,
  isJsonList,
  isJsonObject,
  rpcTypes,
  type Decoded,
  type Json,
  type JsonObject,
} from "./proto.js";
export { readStatus, waitForStorageVersion } from "./status.js";
export { SmallDisk, FreezableDisk } from "./small-disk.js";
export { hasStrace, TracedMember, type SystemCall } from "./strace.js";
export { assertEventually, hangMs, patience, until } from "./until.js";
export {
  etcd34Version,
  etcd35Version,
  etcdRelease,
  etcdVersions,
  oldestEtcd36Version,
  supportedEtcdVersions,
  previousRelease,
  previousServer,
} from "./releases.js";
export { debianDaemon, debianPrograms } from "./debian-cache.js";
export { Container, containerUid, unpackImage, type ContainerOptions, type Image } from "./container.js";
export { hostArchitecture, releaseArtifact, releaseCommand, runRelease } from "./release-cache.js";
export { Sandbox, sandboxSkip, type CommandResult } from "./sandbox.js";
export { KubeApiserver, kubernetesVersion } from "./kube-apiserver.js";
export { temporaryDir, temporaryDirOf, type TemporaryDir } from "../../src/platform/base/temporary-dir.test-support.js";
export { restrictingWrapper, type Restriction } from "./restrict.js";
