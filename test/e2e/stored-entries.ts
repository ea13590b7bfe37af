/** Appends entries to the WAL of a stopped member, as if its cluster had committed them. */
import { EventEmitter, once } from "node:events";
import { EntryBatch, normalEntryTypes } from "../../src/platform/base/index.js";
import { lockStoppedMember, readMemberLog } from "../../src/server/index.js";
import { Wal } from "../../src/storage/wal/index.js";

/** Returns the index of the first of the new entries. */
export async function commitEntries(dataDir: string, entries: readonly Uint8Array[]): Promise<number> {
  const held = lockStoppedMember({ dataDir, walDir: "" });
  try {
    const { log } = await readMemberLog(held);
    const events = new EventEmitter();
    const { segmentBytes } = held.logShares;
    const wal = await Wal.open({
      dir: held.paths.walDir,
      segmentBytes,
      onDurable: () => events.emit("durable"),
      onFatal: (error) => events.emit("error", error),
    });
    await wal.replay({ snapshotMark: () => {}, hardStateRecord: () => {}, entriesRecord: () => {} });
    let end = 0;
    const batch = new EntryBatch({
      term: log.hardState!.term,
      firstIndex: log.lastIndex + 1,
      types: normalEntryTypes(entries.length),
      ends: Uint32Array.from(entries, ({ length }) => (end += length)),
      bytes: Buffer.concat(entries),
    });
    wal.append({ batches: [batch], hardState: { ...log.hardState!, commit: batch.lastIndex }, token: 0 });
    await once(events, "durable");
    await wal.close();
    return batch.firstIndex;
  } finally {
    held.release();
  }
}
