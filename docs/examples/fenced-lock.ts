// A lock with fencing. A holder that was paused past its TTL cannot overwrite the work of its successor.
import { connect, optionsFromEnv, type Lock } from "etcd-ts/client";

/** Stands in for a database, where this is `UPDATE … SET fence = $1 WHERE fence <= $1`. */
const storage = {
  fence: 0,
  write(fence: number): boolean {
    if (fence < this.fence) return false;
    this.fence = fence;
    return true;
  },
};

await using etcd = await connect(optionsFromEnv(process.env));

async function write(name: string, lock: Lock): Promise<void> {
  const { ok } = await etcd.atomic().check(lock).put("reports/latest", name).commit();
  console.log(`${name}: etcd ${ok ? "accepted" : "rejected"}, storage ${storage.write(lock.fence) ? "accepted" : "rejected"}`);
}

await using first = await etcd.session();
await using firstLock = await first.lock("locks/report");
await write("first", firstLock);

// The first holder pauses for so long that its lease expires. Revoking the lease has the same effect.
await etcd.leases.revoke(first.id);
await using second = await etcd.session();
await using secondLock = await second.lock("locks/report");
await write("second", secondLock);

await write("first", firstLock);
await etcd.delete("reports/latest");
