/** etcdctl revert --list-changes: prints every write to the selected keys, to find the revision of an overwrite. */
import { isUtf8 } from "node:buffer";
import { printable, printError, textOf } from "../../cli/index.js";
import { isEncrypted, metadataOf } from "../../kubernetes/index.js";
import { reportCoverage, visitChanges } from "./listing.js";
import type { Run } from "./run.js";
import type { TimedEvent } from "./stored-events.js";

const previewLength = 40;
const timeWidth = "2026-12-20T08:17:35.000Z".length;

/** Describes a value in a few words. The contents of Kubernetes objects are not shown, because they may be secret. */
function previewOf(value: Uint8Array): string {
  const metadata = metadataOf(value);
  if (metadata !== undefined) return printable(`(${metadata.kind}${metadata.isTerminating ? ", terminating" : ""})`);
  if (isEncrypted(value)) return "(encrypted)";
  if (!isUtf8(value) || value.includes(0)) return `(${value.length} bytes)`;
  // A character has at most four bytes.
  const characters = Array.from(textOf(value.subarray(0, 4 * (previewLength + 1))));
  return printable(characters.slice(0, previewLength).join("")) + (characters.length > previewLength ? "…" : "");
}

function recordOf({ key, value, modRevision: revision, version, isDelete, timeMs }: TimedEvent) {
  return {
    revision,
    time: timeMs === undefined ? null : new Date(timeMs).toISOString(),
    change: isDelete === true ? "delete" : version === 1 ? "create" : "update",
    key: printable(textOf(key)),
    preview: isDelete === true ? "" : previewOf(value),
  };
}

const lineOf = (revision: string, time: string | null, ...rest: string[]): string =>
  `${[revision.padStart(8), ...(time === null ? [] : [time.padEnd(timeWidth)]), ...rest].join("  ").trimEnd()}\n`;

export async function listChanges(run: Run): Promise<void> {
  let count = 0;
  const coverage = await visitChanges(run, (event) => {
    const record = recordOf(event);
    const { revision, time, change, key, preview } = record;
    const titles = count++ === 0 ? lineOf("REVISION", time && "TIME", "CHANGE", "KEY AND VALUE") : "";
    run.session.display.show({
      simple: () => titles + lineOf(String(revision), time, change, key, preview),
      json: () => `${JSON.stringify(record)}\n`,
    });
  });
  printError(
    count === 0
      ? "No changes were found.\n"
      : "To undo an update, give the revision before it as --to-revision, and select only its key with --match '^KEY$'.\n",
  );
  reportCoverage(run, coverage);
}
