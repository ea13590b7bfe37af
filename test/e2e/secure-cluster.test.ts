/**
 * Follows docs/security.md as an operator would. Ten commands create a three-member cluster that only accepts mutual
 * TLS and has authentication enabled. It serves an unmodified etcdctl and kube-apiserver's storage client, each
 * authenticated as the user named in its certificate.
 */
import assert from "node:assert/strict";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { apiserverTests, etcdBinaries, ourCommand, temporaryDir } from "../support/index.js";
import { hosts, Operator } from "./cluster/operator.js";
import { certificates, startOn, users } from "./cluster/security-commands.js";
import { goTestsPass } from "./go-tests.js";

test("the page's commands create a secure cluster that serves etcdctl and a kube-apiserver", async (t) => {
  const [cache, program] = [await etcdBinaries(), await apiserverTests("factory")];
  if (cache.kind !== "ready" || program === null) return t.skip("skipped: Go is missing");
  if (process.platform !== "linux") return t.skip("needs more than one loopback address");
  const dir = await temporaryDir();
  const operator = new Operator(dir.path, dirname(cache.binaries.etcdctl));
  t.after(async () => {
    await operator.killMembers();
    await dir.remove();
  });
  const cdToDir = `cd ${dir.path}`;
  assert.equal(certificates.length + hosts.length + users.length, 10);
  await operator.runCommands(1, cdToDir, ...certificates);
  await Promise.all(hosts.map((host) => operator.serve(host, ourCommand().join(" "), cdToDir, startOn(host))));
  await operator.runCommands(1, cdToDir, ...users);

  const [endpoints = "", files = ""] = users;
  const as = (user: string, ...commands: readonly string[]): Promise<string> =>
    operator.runCommands(1, cdToDir, endpoints, files.replaceAll("root", user), ...commands);
  for (const user of ["apiserver", "app"]) {
    await operator.runCommands(1, cdToDir, certificates[2]!.replaceAll("root", user));
    await as("root", `etcdctl user add ${user} --no-password`);
  }
  await as(
    "root",
    // kube-apiserver compacts, which requires the root role.
    "etcdctl user grant-role apiserver root",
    "etcdctl role add app",
    "etcdctl role grant-permission app readwrite /app/ --prefix",
    "etcdctl user grant-role app app",
  );
  assert.equal(await as("app", "etcdctl put /app/x 1"), "OK\n");
  await assert.rejects(as("app", "etcdctl get /registry --prefix"), /permission denied/);

  await goTestsPass(t, {
    command: [program],
    only: "^TestSecureCluster$",
    passedMin: 1,
    cwd: dir.path,
    env: {
      ETCD_SERVERS: (await operator.runCommands(1, endpoints, "echo $ETCDCTL_ENDPOINTS")).trim(),
      ETCD_CAFILE: join(dir.path, "ca.crt"),
      ETCD_CERTFILE: join(dir.path, "apiserver.crt"),
      ETCD_KEYFILE: join(dir.path, "apiserver.key"),
    },
  });
  assert.equal(await as("root", "etcdctl get /registry --prefix --keys-only"), "/registry/pods/abc\n\n");
});
