import assert from "node:assert/strict";
import { setImmediate as nextTurn } from "node:timers/promises";
import { test } from "node:test";
import { collectAllGarbage } from "../../platform/base/collect-garbage.test-support.js";
import { PendingDeliveries } from "./pending-deliveries.js";
import type { WatcherTable } from "./watcher-table.js";
import { none, type Watcher } from "./watcher.js";

/** Tests `PendingDeliveries` with a minimal fake watcher table. */
function open(): { pending: PendingDeliveries; slotOfWatcher: (watcher: Watcher) => number } {
  const numbers = new Map<Watcher, number>();
  const slotOfWatcher = (watcher: Watcher): number => numbers.get(watcher) ?? none;
  const table: Pick<WatcherTable, "deliverySlot" | "setDeliverySlot"> = {
    deliverySlot: slotOfWatcher,
    setDeliverySlot: (watcher, slot) => void numbers.set(watcher, slot),
  };
  return { pending: new PendingDeliveries(table as WatcherTable), slotOfWatcher };
}

test("slots return what was stored in them, however many there are", () => {
  const { pending, slotOfWatcher } = open();
  for (const count of [5, 70_000, 3000]) {
    for (let watcher = 0; watcher < count; watcher++) {
      const slot = pending.slotOf(watcher);
      assert.equal(pending.slotOf(watcher), slot);
      assert.equal(pending.firstDelivery(slot), none);
      assert.equal(pending.countRevision(slot, 2 ** 40), 1);
      pending.addDelivery(slot, watcher, 2 ** 40, 10);
      pending.addDelivery(slot, watcher + 7, 2 ** 40 + 1, 2 ** 33);
      assert.equal(pending.countRevision(slot, 2 ** 40), 1);
      assert.equal(pending.countRevision(slot, 2 ** 40 + 1), 2);
      if (watcher % 3 === 0) pending.setFull(slot);
    }
    assert.equal(pending.count, count);
    for (let watcher = 0; watcher < count; watcher++) {
      const slot = slotOfWatcher(watcher);
      assert.equal(pending.watcher(slot), watcher);
      assert.deepEqual(
        [pending.firstDelivery(slot), pending.lastDelivery(slot), pending.firstRevision(slot)],
        [watcher, watcher + 7, 2 ** 40],
      );
      assert.deepEqual([pending.events(slot), pending.bytes(slot)], [2, 2 ** 33 + 10]);
      assert.equal(pending.isFull(slot), watcher % 3 === 0);
      pending.release(slot);
      assert.equal(slotOfWatcher(watcher), none);
    }
    pending.clear();
    assert.equal(pending.count, 0);
  }
});

test("frees the memory of a million slots when they are cleared", { timeout: 600_000 }, async () => {
  const { pending } = open();
  const count = 1_000_000;
  await collectAllGarbage();
  const others = process.memoryUsage().arrayBuffers;
  for (let watcher = 0; watcher < count; watcher++) pending.release(pending.slotOf(watcher));
  assert.ok(process.memoryUsage().arrayBuffers >= 64 * count);
  pending.clear();
  // Array buffers are freed shortly after the collection that finds them unreachable.
  while (process.memoryUsage().arrayBuffers > others + (8 << 20)) {
    await collectAllGarbage();
    await nextTurn();
  }
  assert.equal(pending.count, 0);
});
