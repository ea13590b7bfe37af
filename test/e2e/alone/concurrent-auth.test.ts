/**
 * Runs etcd's test of requests during changes to users. It starts etcdctl 400 times and has the server hash 100
 * passwords, all within 40 seconds.
 */
import { test } from "node:test";
import { etcdSuitePasses, namespacesSkip } from "../etcd-suite.js";

test("etcd's test of concurrent changes to users passes", { skip: namespacesSkip }, (t) =>
  etcdSuitePasses(t, { suite: "e2e", only: "^TestCtlV3AuthCertCNWithWithConcurrentOperation$", passedMin: 1 }),
);
