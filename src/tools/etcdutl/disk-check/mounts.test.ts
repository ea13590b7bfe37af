import assert from "node:assert/strict";
import { test } from "node:test";
import { durabilityCaveat, findMount, isInMemory, type Mount } from "./mounts.js";

const mountInfo = String.raw`20 25 0:21 / /run rw shared:5 - tmpfs tmpfs rw,size=100k
25 1 259:2 / / rw,relatime shared:1 master:2 - ext4 /dev/nvme0n1p2 rw
30 25 259:3 / /data rw - xfs /dev/nvme1n1 rw
31 30 252:0 / /data rw - ext4 /dev/zram0 rw
32 25 8:1 / /my\040disk rw - ext4 /dev/sda1 rw,nobarrier
33 25 0:40 / /layer rw - overlay overlay rw,lowerdir=/a
34 25 0:41 / /build rw - overlay overlay rw,volatile
35 25 0:42 / /net rw - nfs4 server:/export rw
`;
const mountOf = (path: string): Mount => findMount(mountInfo, path)!;

test("finds the visible mount that holds a path", () => {
  const devices = ["/", "/run", "/runner", "/data/etcd", "/my disk/a"].map((path) => mountOf(path).device);
  assert.deepEqual(devices, ["259:2", "0:21", "259:2", "252:0", "8:1"]);
});

test("recognizes file systems that keep data in memory", () => {
  const paths = ["/", "/run", "/data", "/my disk", "/layer", "/build", "/net"];
  assert.deepEqual(
    paths.filter((path) => isInMemory(mountOf(path))),
    ["/run", "/data", "/build"],
  );
});

test("warns of mounts whose durability is in doubt", () => {
  assert.equal(durabilityCaveat(mountOf("/")), null);
  assert.match(durabilityCaveat(mountOf("/my disk"))!, /without write barriers/);
  assert.match(durabilityCaveat(mountOf("/layer"))!, /overlay/);
  assert.match(durabilityCaveat(mountOf("/net"))!, /nfs4/);
});
