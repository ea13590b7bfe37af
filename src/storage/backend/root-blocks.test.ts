import assert from "node:assert/strict";
import { test } from "node:test";
import { ownsReserve } from "./root-blocks.js";

const mountInfo = `30 1 259:300 / /data rw,relatime - ext4 /dev/nvme1n1 rw
31 1 8:1 / /other rw,relatime - ext4 /dev/sda1 rw,resuid=999,resgid=999`;
const [data, other, unknown] = [0x11032c, 0x801, 0x802];

const ownedBy = (uid: number, uidMap = "   0   0 4294967295\n"): number[] =>
  [data, other, unknown].filter((device) => ownsReserve(device, { uid, uidMap, mountInfo }));

test("reserved blocks belong to the host's root, unless the mount names another user", () => {
  assert.deepEqual(
    [ownedBy(0), ownedBy(999), ownedBy(1000), ownedBy(0, "0 100000 65536\n")],
    [[data], [other], [], []],
  );
});
