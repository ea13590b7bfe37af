/**
 * Builds or downloads the external programs that tests need, which takes minutes the first time, and caches them.
 * The argument is `etcd` for the reference etcd, `programs` for the other Go programs and the versions of Node.js, or
 * `release` for the archive of a release, whose compiled programs the other artifacts reuse.
 * Without Go nothing is built, and the tests that need it are skipped, or fail if CI=true.
 */
import { longSkip } from "../e2e/release/harness.js";
import {
  alertsProgram,
  apiserverTests,
  etcdBinaries,
  etcdRelease,
  etcdTests,
  etcdVersions,
  kubernetesObjectsProgram,
  nodeBinDir,
  nodeVersions,
  oldestEtcd36Version,
  previousServer,
  releaseArtifact,
} from "../support/index.js";

async function prepareEtcd(): Promise<void> {
  const cache = await etcdBinaries();
  process.stdout.write(cache.kind === "ready" ? `reference etcd: ${cache.binaries.etcd}\n` : `${cache.reason}\n`);
}

async function preparePrograms(): Promise<void> {
  const fetched = (async (): Promise<void> => {
    for (const version of nodeVersions) await nodeBinDir(version);
  })();
  // Build sequentially, because the programs share many compiled packages, in the order in which tests need them.
  for (const name of ["e2e", "common"] as const) await etcdTests(name);
  for (const version of [...etcdVersions, oldestEtcd36Version]) await etcdRelease(version);
  for (const part of ["storage", "factory"] as const) await apiserverTests(part);
  await kubernetesObjectsProgram();
  await alertsProgram();
  await previousServer();
  await etcdTests("robustness");
  await fetched;
}

async function prepareRelease(): Promise<void> {
  process.stdout.write(`${longSkip() || (await releaseArtifact("archive"))}\n`);
}

const steps: Readonly<Record<string, () => Promise<void>>> = {
  etcd: prepareEtcd,
  programs: preparePrograms,
  release: prepareRelease,
};
await steps[process.argv[2]!]!();
