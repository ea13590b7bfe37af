/**
 * Runs etcd's robustness tests, which inject a fault under load and check the clients' history against a model. Their
 * requests time out after 200 ms, and some of their clusters start an election after 271 ms.
 */
import { describe, test } from "node:test";
import { etcdBinaries, ourCommand } from "../../support/index.js";
import { etcdSuitePasses, namespacesSkip } from "../etcd-suite.js";

/** The faults are random, so a retry would hide a violation. */
const robustness = { suite: "robustness", isRetried: false } as const;

/** The regression scenarios that need no failpoint inside the program. */
const regressions = "^TestRobustnessRegression$/^Issue(13766|15220|15271|20221)$";

describe("etcd's robustness tests", { skip: namespacesSkip }, () => {
  test("the exploratory scenarios pass on etcd-ts alone", (t) =>
    etcdSuitePasses(t, { ...robustness, only: "^TestRobustnessExploratory$", passedMin: 16 }));

  test("the regression scenarios pass on etcd-ts alone", (t) =>
    etcdSuitePasses(t, { ...robustness, only: regressions, passedMin: 5 }));

  test("the exploratory scenarios pass on mixed clusters", async (t) => {
    const cache = await etcdBinaries();
    if (cache.kind !== "ready") return t.skip(cache.reason);
    await etcdSuitePasses(t, {
      ...robustness,
      servers: { etcd: cache.binaries.etcd, "etcd-last-release": ourCommand()[0]! },
      only: "^TestRobustnessExploratory$/.*/ClusterOfSize3",
      passedMin: 8,
    });
  });
});
