/** etcdctl revert --list-deletions: finds the revisions at which many keys were deleted. */
import { Watch } from "../../client/index.js";
import { EventType, FilterType, type RangeRequestInit } from "../../proto/index.js";
import { columnsText, CommandError, ExitCode, printable, printError, textOf } from "../cli/index.js";
import type { Session } from "./session.js";
import type { TimedEvent } from "./stored-events.js";

/** The keys that one revision has deleted, or several nearby revisions with one key each. */
interface Deletion {
  readonly firstRevision: number;
  lastRevision: number;
  readonly time: string | null;
  keys: number;
  readonly firstKey: string;
}

const shownMax = 20;
/** Kubernetes deletes one object per revision. Deletions that are at most this many revisions apart count as one. */
const gapRevisionsMax = 50;
const progressIntervalMs = 100;
/** A member sends nothing while it searches its history. */
const silenceMsMin = 60_000;

/** Yields the deletions that are still in the cluster's history. */
export async function* deletionsInHistory(
  session: Session,
  range: Pick<RangeRequestInit, "key" | "rangeEnd">,
): AsyncGenerator<TimedEvent, void, undefined> {
  const { revision } = (await (await session.rangeReader()).get({ ...range, countOnly: true })).header!;
  const client = await session.connect();
  for (let startRevision = 1; startRevision <= revision;) {
    const watch = new Watch(client, { ...range, startRevision, filters: [FilterType.NOPUT], fragment: true });
    // The server ignores these requests until the watch has caught up.
    const progress = setInterval(() => watch.requestProgress(), progressIntervalMs);
    const silence = setTimeout(() => watch.cancel(), Math.max(silenceMsMin, session.flags["command-timeout"]));
    let end = { compactRevision: 0, cancelReason: "timed out; raise --command-timeout" };
    try {
      for await (const response of watch.responses()) {
        silence.refresh();
        for (const { type, kv } of response.events) if (type === EventType.DELETE) yield kv!;
        if (response.canceled) end = response;
        else if (watch.nextRevision > revision) return;
      }
    } finally {
      clearInterval(progress);
      clearTimeout(silence);
    }
    if (end.compactRevision === 0)
      throw new CommandError(ExitCode.Error, `cannot read the history: ${end.cancelReason}`);
    printError(`The history is compacted up to revision ${end.compactRevision}. Use --from to search a backup.\n`);
    startRevision = end.compactRevision + 1;
  }
}

async function* byRevision(events: AsyncIterable<TimedEvent>): AsyncGenerator<Deletion, void, undefined> {
  let deletion: Deletion | undefined;
  for await (const { key, modRevision: revision, timeMs } of events) {
    if (deletion?.firstRevision !== revision) {
      if (deletion !== undefined) yield deletion;
      const time = timeMs === undefined ? null : new Date(timeMs).toISOString();
      deletion = { firstRevision: revision, lastRevision: revision, time, keys: 0, firstKey: printable(textOf(key)) };
    }
    deletion.keys++;
  }
  if (deletion !== undefined) yield deletion;
}

async function* withNeighborsJoined(deletions: AsyncIterable<Deletion>): AsyncGenerator<Deletion, void, undefined> {
  let series: Deletion | undefined;
  for await (const deletion of deletions) {
    if (deletion.keys > 1) yield deletion;
    else if (series !== undefined && deletion.firstRevision - series.lastRevision <= gapRevisionsMax) {
      series.lastRevision = deletion.lastRevision;
      series.keys++;
    } else {
      if (series !== undefined) yield series;
      series = deletion;
    }
  }
  if (series !== undefined) yield series;
}

/** Prints the largest deletions among `events`, in the order of their revisions. */
export async function showDeletions({ display }: Session, events: AsyncIterable<TimedEvent>): Promise<void> {
  let largest: Deletion[] = [];
  let count = 0;
  for await (const deletion of withNeighborsJoined(byRevision(events))) {
    count++;
    largest = [deletion, ...largest].sort((a, b) => b.keys - a.keys).slice(0, shownMax);
  }
  if (count > shownMax) printError(`Showing the ${shownMax} largest of ${count} deletions.\n`);
  const records = largest
    .sort((a, b) => a.firstRevision - b.firstRevision)
    .map((each) => ({ ...each, revertTo: each.firstRevision - 1 }));
  const titles = ["first key", "keys", "revisions", "time", "revert to"];
  const rows = records.map(({ firstRevision, lastRevision, time, keys, revertTo, firstKey }) =>
    [firstKey, keys, [...new Set([firstRevision, lastRevision])].join("-"), time ?? "unknown", revertTo].map(String),
  );
  display.show({
    simple: () => (count === 0 ? "No deletions were found.\n" : columnsText(titles, rows, Infinity)),
    table: () => ({ titles, rows }),
    json: () => `${JSON.stringify(records)}\n`,
  });
}
