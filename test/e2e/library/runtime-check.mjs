// Exercises the standalone client on whichever runtime executes this file, and exits by itself.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import process from "node:process";
import { bytes, connect } from "etcd-ts-client";

async function main() {
  const etcd = await connect({ ...JSON.parse(readFileSync(process.argv[2], "utf8")), namespace: `${process.pid}/` });
  const blobs = etcd.prefix("blobs/", bytes);
  const watcher = blobs.watch();
  await watcher.ready;
  const large = new Uint8Array(1 << 20).fill(7);
  await Promise.all(Array.from({ length: 8 }, (_, i) => blobs.put(`${i}\udcff`, large)));
  assert.deepEqual((await blobs.list().toArray()).at(-1).value, large);
  let seen = 0;
  for await (const events of watcher) if ((seen += events.length) === 8) break;
  const session = await etcd.session({ ttl: 600 });
  const lock = await session.lock("job");
  await assert.rejects(session.lock("job", { signal: AbortSignal.timeout(50) }), { name: "TimeoutError" });
  assert.equal((await etcd.atomic().check(lock).put("a", "1").commit()).ok, true);
  await etcd.queue("q").push("item");
  assert.equal((await etcd.queue("q").take(session)).value, "item");
  await etcd[Symbol.asyncDispose]();
  console.log("ok");
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
