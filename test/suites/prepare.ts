/**
 * Makes what tests need and what takes minutes the first time, in its cache: `etcd`, the real one to compare with, or
 * `programs`, the others in Go and the versions of Node.js that tests run on. Without Go nothing is built; the tests that
 * need it are then skipped, or fail if CI=true.
 */
import {
  alertsProgram,
  apiserverTests,
  etcdBinaries,
  etcdRelease,
  etcdTests,
  etcdVersions,
  nodeFolder,
  nodeVersions,
  previousServer,
} from "../support/index.js";

async function prepareEtcd(): Promise<void> {
  const cache = await etcdBinaries();
  process.stdout.write(cache.kind === "ready" ? `etcd to compare with: ${cache.binaries.etcd}\n` : `${cache.reason}\n`);
}

async function preparePrograms(): Promise<void> {
  const fetched = (async (): Promise<void> => {
    for (const version of nodeVersions) await nodeFolder(version);
  })();
  // One after the other, as they share much that is compiled; in the order in which tests need them.
  for (const name of ["e2e", "common"] as const) await etcdTests(name);
  for (const version of etcdVersions) await etcdRelease(version);
  for (const part of ["storage", "factory"] as const) await apiserverTests(part);
  await alertsProgram();
  await previousServer();
  await fetched;
}

await (process.argv[2] === "etcd" ? prepareEtcd() : preparePrograms());
