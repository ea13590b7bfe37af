/**
 * A kube-apiserver's storage layer on ours: the tests of k8s.io/apiserver/pkg/storage/etcd3, unmodified, that is, of
 * its creates, updates, deletes, paged and streamed lists, watches, leases and its compactor, each test with a server
 * of its own. Only the helper that embeds an etcd is replaced (apiserver/testserver/), by one that starts the program
 * that it is told to.
 */
import { test } from "node:test";
import { apiserverTests, freePorts, ourCommand, temporaryDir } from "../support/index.js";
import { goTestsPass } from "./go-tests.js";

test("the apiserver's own storage tests pass", async (t) => {
  const program = await apiserverTests("storage");
  if (program === null) return t.skip("skipped: Go is missing");
  const dir = await temporaryDir();
  t.after(() => dir.remove());
  await goTestsPass(t, {
    command: [program, "-test.timeout=0"],
    passedMin: 500,
    cwd: dir.path,
    env: { ETCD_COMMAND: ourCommand().join(" "), ETCD_PORTS: (await freePorts(200)).join() },
  });
});
