/** Reads the catalog of a backup location: its file listing, and the head file of each backup history. */
import { readWhole, type BackupStore } from "./backup-store.js";
import { directoriesOf, headName, historiesOf, isTailMissing, type History } from "./catalog.js";
import { decodeHead, type Head } from "./head.js";
import { CorruptFileError } from "./store-errors.js";

/** Returns the histories in a location. Errors of the store are propagated. */
export async function readHistories(store: BackupStore): Promise<History[]> {
  const listed = await store.list();
  const heads = new Map<string, Head | null>();
  for (const directory of directoriesOf(listed)) {
    const name = headName(directory);
    // A head file is read even if it is not listed, because the last index that it records is what exposes an
    // incomplete listing.
    try {
      heads.set(directory, decodeHead(name, await readWhole(store, name)));
    } catch (error) {
      if (error instanceof CorruptFileError) heads.set(directory, null);
      else if (listed.includes(name)) throw error;
    }
  }
  const histories = historiesOf(listed, heads);
  // The leader may have stored more between the listing and the reads.
  return histories.some(isTailMissing) ? historiesOf(await store.list(), heads) : histories;
}
