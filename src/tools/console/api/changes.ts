/** Streams the changes under a prefix. However fast they arrive, the page receives a few small batches per second. */
import { setTimeout as delay } from "node:timers/promises";
import type { WatchEvent } from "../../../client/library/index.js";
import type { Change, ChangeBatch } from "../protocol.js";
import { DecodedValue } from "../values/decoded-value.js";
import type { Context } from "./connection.js";
import type { Fields } from "./fields.js";

const batchIntervalMs = 250;
const changesPerBatchMax = 50;
/** Larger values have no preview, because decoding them would delay the stream. */
const previewedBytesMax = 64 << 10;

/** The first batch is empty, and means that the watch has started. */
export async function* changes({ values, read, separator }: Context, fields: Fields): AsyncGenerator<ChangeBatch> {
  const { signal } = read;
  const watcher = values.watch({ prefix: fields.string("prefix"), signal });
  let latest: WatchEvent<Uint8Array>[] = [];
  let count = 0;
  let end: { error: unknown } | undefined;
  const collect = async (): Promise<void> => {
    for await (const events of watcher) {
      count += events.length;
      latest = [...latest, ...events.slice(-changesPerBatchMax)].slice(-changesPerBatchMax);
    }
  };
  try {
    await watcher.ready;
    collect().catch((error: unknown) => (end = { error }));
    yield { changes: [], skipped: 0 };
    while (end === undefined) {
      await delay(batchIntervalMs, undefined, { signal });
      if (count === 0) continue;
      const batch = { changes: latest.map((event) => changeOf(event, separator)), skipped: count - latest.length };
      [latest, count] = [[], 0];
      yield batch;
    }
    throw end.error;
  } finally {
    await watcher.close();
  }
}

function changeOf({ key, revision, entry }: WatchEvent<Uint8Array>, separator: string): Change {
  const common = { timeMs: Date.now(), key, revision };
  if (entry === undefined) return { ...common, type: "delete", bytes: 0, preview: "" };
  const bytes = entry.value.length;
  const preview = bytes > previewedBytesMax ? "" : new DecodedValue(entry, separator, false).preview();
  return { ...common, type: entry.version === 1 ? "create" : "update", bytes, preview };
}
