/**
 * Runs etcd's tests that no watch response is delayed by more than 150 ms while ten clients list 5 MB in a loop. That
 * load alone saturates two cores, and the delay of an event includes the fsync of its write.
 */
import { test } from "node:test";
import { etcdSuitePasses, namespacesSkip } from "../etcd-suite.js";

const selection =
  process.env["LONG"] === "1"
    ? { only: "^TestWatchDelay", passedMin: 15 }
    : { only: "^TestWatchDelayForEvent$/^NoTLS$", passedMin: 2 };

test("etcd's watch delay tests pass", { skip: namespacesSkip }, (t) =>
  etcdSuitePasses(t, { suite: "e2e", ...selection }),
);
