/**
 * Runs the tests of kube-apiserver's storage layer (k8s.io/apiserver/pkg/storage/etcd3) against etcd-ts.
 * They cover creates, updates, deletes, paginated and streamed lists, watches, leases and the compactor, each with its
 * own server. Only the helper that embeds etcd is replaced (apiserver/testserver/), by one that starts the program in
 * ETCD_COMMAND, and two waits are longer (see `apiserverTests`).
 */
import { test } from "node:test";
import { apiserverTests, freePorts, ourCommand, temporaryDirOf } from "../support/index.js";
import { goTestsPass } from "./go-tests.js";

test("the apiserver's own storage tests pass", async (t) => {
  const program = await apiserverTests("storage");
  if (program === null) return t.skip("skipped: Go is missing");
  const dir = temporaryDirOf(t);
  await goTestsPass(t, {
    command: [program, "-test.timeout=0"],
    passedMin: 500,
    // A table of watch scenarios has rows that apply only to the watch cache.
    skipReasons: /scenario not supported/,
    cwd: dir,
    env: { ETCD_COMMAND: ourCommand().join(" "), ETCD_PORTS: (await freePorts(200)).join() },
  });
});
