/**
 * Runs etcd's tests that no watch response is delayed by more than 150 ms while ten clients list 5 MB in a loop. That
 * load alone saturates two cores.
 *
 * The tests measure whether responses queue behind reads, but the delay of an event also includes the fsync of its write.
 * On a shared disk, one fsync can exceed the whole limit, with etcd too. The member's data is therefore on a tmpfs.
 */
import { test } from "node:test";
import { SmallDisk, temporaryDirOf, isLongRun } from "../../support/index.js";
import { etcdSuitePasses, namespacesSkip } from "../etcd-suite.js";

const selection = isLongRun()
  ? { only: "^TestWatchDelay", passedMin: 15 }
  : { only: "^TestWatchDelayForEvent$/^NoTLS$", passedMin: 2 };

test("etcd's watch delay tests pass", { skip: namespacesSkip }, async (t) => {
  const disk = SmallDisk.mount(temporaryDirOf(t), 4096);
  if (typeof disk === "string") return t.skip(disk);
  try {
    await etcdSuitePasses(t, { suite: "e2e", env: { TMPDIR: disk.path }, ...selection });
  } finally {
    disk.unmount();
  }
});
