/** The calls that read one key: its value, its history, and the difference between two of its versions. */
import { structuredPatch } from "diff";
import { CompactedError, type Entry } from "../../../client/library/index.js";
import type { Diff, History, ResponseOf, ValuePage, Version, View } from "../protocol.js";
import { DecodedValue } from "../values/decoded-value.js";
import { sourceOf } from "../values/source.js";
import type { Context } from "./connection.js";
import { RequestError } from "./failure.js";
import type { Fields } from "./fields.js";

const versionsPerPage = 20;
const diffLinesMax = 2000;
const diffLineLengthMax = 2000;
/** Time limit of a comparison, which blocks the process. */
const diffMsMax = 1000;

/** Formats a lease ID as etcdctl does. */
export const leaseText = (id: bigint): string => BigInt.asUintN(64, id).toString(16).padStart(16, "0");

function versionOf({ createRevision, modRevision, version, lease, value }: Entry<Uint8Array>): Version {
  const leaseId = lease === undefined ? null : leaseText(lease);
  return { createRevision, modRevision, version, lease: leaseId, bytes: value.length };
}

function entryAt({ values, read }: Context, key: string, revision?: number): Promise<Entry<Uint8Array> | undefined> {
  return values.get(key, { ...read, revision });
}

export async function value(context: Context, fields: Fields): Promise<ValuePage | null> {
  const entry = await entryAt(context, fields.nonEmpty("key"), fields.optionalRevision("revision"));
  if (entry === undefined) return null;
  const decoded = new DecodedValue(entry, context.separator, fields.flag("reveal"));
  const { format, note, isSecret, views, hasManagedFields } = decoded;
  const wanted = fields.has("view") ? fields.choice("view", ["yaml", "json", "text", "hex"]) : undefined;
  const view = views.find((each) => each === wanted) ?? views[0] ?? null;
  const offset = fields.has("offset") ? fields.integer("offset", 0) : 0;
  const page =
    view === null ? { content: "", firstLine: 1, next: null } : decoded.page(view, offset, fields.flag("fold"));
  return { ...versionOf(entry), format, note, isSecret, hasManagedFields, views, view, ...page };
}

export async function source(context: Context, fields: Fields): Promise<ResponseOf<"source">> {
  const entry = await entryAt(context, fields.nonEmpty("key"), fields.optionalRevision("revision"));
  if (entry === undefined) throw new RequestError("invalid", "The key does not exist.");
  if (!fields.flag("reveal") && new DecodedValue(entry, context.separator, false).isSecret)
    throw new RequestError("denied", "The value is a secret. Reveal it first.");
  return { ...sourceOf(entry.value), modRevision: entry.modRevision, lease: versionOf(entry).lease };
}

/** Walks back one version at a time, so the cost does not depend on the traffic of other keys. */
export async function history(context: Context, fields: Fields): Promise<History> {
  const key = fields.nonEmpty("key");
  const versions: Version[] = [];
  let revision = fields.optionalRevision("revision");
  try {
    while (versions.length < versionsPerPage) {
      const entry = await entryAt(context, key, revision);
      if (entry !== undefined) versions.push(versionOf(entry));
      if (entry === undefined || entry.version === 1) return { versions, end: "created" };
      revision = entry.modRevision - 1;
    }
    return { versions, end: "more" };
  } catch (error) {
    if (error instanceof CompactedError) return { versions, end: "compacted" };
    throw error;
  }
}

/** Like `entryAt`, but also finds a version that outlived the compaction of its revision. Returns the error if it is gone. */
async function versionAt(
  context: Context,
  key: string,
  revision = Infinity,
): Promise<Entry<Uint8Array> | CompactedError | undefined> {
  const read = (at: number) =>
    entryAt(context, key, at === Infinity ? undefined : at).catch((error: unknown) => {
      if (error instanceof CompactedError) return error;
      throw error;
    });
  const direct = await read(revision);
  if (!(direct instanceof CompactedError)) return direct;
  for (let at = Infinity, i = 0; i < versionsPerPage; i++) {
    const entry = await read(at);
    if (entry === undefined || entry instanceof CompactedError) break;
    if (entry.modRevision <= revision) return entry;
    at = entry.modRevision - 1;
  }
  return direct;
}

export async function diff(context: Context, fields: Fields): Promise<Diff> {
  const key = fields.nonEmpty("key");
  const [from, to] = [fields.optionalRevision("from"), fields.optionalRevision("to")];
  const [older, newer] = await Promise.all([
    from === undefined ? undefined : versionAt(context, key, from),
    versionAt(context, key, to),
  ]);
  if (newer instanceof CompactedError) throw newer;
  const isOlderGone = older instanceof CompactedError;
  const entries = [isOlderGone ? undefined : older, newer];
  const sides = entries.map((entry) => entry && new DecodedValue(entry, context.separator, fields.flag("reveal")));
  const present = sides.filter((side) => side !== undefined);
  const isSecret = present.some((side) => side.isSecret);
  const isMasked = isSecret && !fields.flag("reveal");
  const common = present[0]?.views.filter((each) => present.every(({ views }) => views.includes(each))) ?? [];
  // A structured view hides a change of the formatting.
  const differs = (each: View): boolean => sides[0]?.render(each) !== sides[1]?.render(each);
  const view = (isMasked ? undefined : common.find(differs)) ?? common[0];
  if (view === undefined) return { lines: [], isSecret, note: isMasked ? "The value is masked." : null };
  const folded = sides.map((side) => side?.render(view, true));
  const isFolded = folded[0] !== folded[1];
  const [before = "", after = ""] = isFolded ? folded : sides.map((side) => side?.render(view));
  const patch = structuredPatch("", "", before, after, "", "", { context: 4, timeout: diffMsMax });
  if (patch === undefined) return { lines: [], isSecret, note: "The versions differ too much to be compared." };
  // The library marks each side that lacks a final line break, which matters only if the other side has one.
  const isEndChanged = before !== "" && after !== "" && before.endsWith("\n") !== after.endsWith("\n");
  const withRemark = (line: string): string[] =>
    line.startsWith("\\") ? (isEndChanged ? ["@no line break at the end"] : []) : [line];
  const lines = patch.hunks.flatMap((hunk) => [`@line ${hunk.newStart}`, ...hunk.lines.flatMap(withRemark)]);
  const shown = lines.slice(0, diffLinesMax);
  const isCut = lines.length > diffLinesMax || shown.some((line) => line.length > diffLineLengthMax);
  const notes = [
    isOlderGone && "The earlier version has been compacted, so this is the whole value.",
    isFolded && present.some((side) => side.hasManagedFields) && "Changes in managedFields are not shown.",
    isMasked && "Changes in masked fields are not shown.",
    isCut && "The difference is too large to be shown in full.",
    lines.length === 0 && !isMasked && `The ${view.toUpperCase()} views of the two versions are the same.`,
  ];
  const note = notes.filter((each) => each !== false).join(" ") || null;
  return { lines: shown.map((line) => line.slice(0, diffLineLengthMax)), isSecret, note };
}
