/** etcdctl diff (an etcd-ts extension): shows how keys changed between two revisions. */
import { clampToSafeInteger, type Environment } from "../../platform/base/index.js";
import { alignKeys, type Change, type RangeReader } from "../bulk/index.js";
import {
  badArguments,
  command,
  FlagError,
  painter,
  parseInteger,
  printable,
  stringFlag,
  textOf,
} from "../cli/index.js";
import type { Paint } from "../cli/index.js";
import { KeyValueDescriptor } from "../../proto/index.js";
import type { KeyValue } from "../../proto/index.js";
import { isEncrypted, metadataOf } from "../kubernetes/index.js";
import { messageJson } from "./display.js";
import { keyRange } from "./range.js";
import { Session } from "./session.js";

function revisionOf(given: string): number {
  try {
    const revision = clampToSafeInteger(parseInteger(given, 10));
    if (revision < 1) throw new FlagError("revisions start at 1");
    return revision;
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    throw badArguments(`bad revision (${error.message})`);
  }
}

async function withValue(
  reader: RangeReader,
  kv: KeyValue | undefined,
  revision: number,
): Promise<KeyValue | undefined> {
  return kv && (await reader.get({ key: kv.key, revision })).kvs[0];
}

const styles = { "+": "green", "-": "red", "@": "cyan" } as const;

/** Returns a value as text. A stored Kubernetes object is shown as in the console: as YAML, with its secrets masked. */
async function valueText(kv: KeyValue | undefined): Promise<string> {
  if (kv === undefined) return "";
  // A manifest has no UID, and is shown as it was written.
  if (!metadataOf(kv.value)?.uid) return textOf(kv.value);
  const { DecodedValue } = await import("../console/index.js");
  const decoded = new DecodedValue({ key: textOf(kv.key), value: kv.value }, "/", false);
  if (decoded.views.includes("yaml")) return decoded.render("yaml", true);
  return decoded.isSecret ? `${decoded.preview()}\n` : textOf(kv.value);
}

/** Formats a change like `diff -u`, with the key as the file name. */
async function patchOf({ before, after }: Change, paint: Paint): Promise<string> {
  const { hunkLines } = await import("./unified-diff.js");
  const name = (kv: KeyValue): string => printable(textOf(kv.key));
  const header = (kv?: KeyValue): string =>
    kv === undefined ? "/dev/null" : `${name(kv)}${kv.modRevision === 0 ? "" : `\trevision ${kv.modRevision}`}`;
  if (before && after && Buffer.compare(before.value, after.value) === 0) return `Leases of ${name(after)} differ\n`;
  if ([before, after].some((kv) => kv && isEncrypted(kv.value)))
    return `Encrypted values of ${name((after ?? before)!)} differ\n`;
  const [from, to] = [await valueText(before), await valueText(after)];
  if (before && after && from === to) return `Values of ${name(after)} differ only in masked fields or managedFields\n`;
  if (from.includes("\0") || to.includes("\0")) return `Binary values of ${name((after ?? before)!)} differ\n`;
  return [`--- ${header(before)}`, `+++ ${header(after)}`, ...hunkLines(from, to).map((line) => printable(line, "\t"))]
    .map((line) => `${line[0]! in styles ? paint(styles[line[0] as keyof typeof styles], line) : line}\n`)
    .join("");
}

export async function showChange({ display }: Session, change: Change, environment: Environment): Promise<void> {
  const json = (kv: KeyValue | undefined): string => (kv === undefined ? "null" : messageJson(KeyValueDescriptor, kv));
  const patch = display.format === "json" ? "" : await patchOf(change, painter(environment));
  display.show({
    simple: () => patch,
    json: () => `{"before":${json(change.before)},"after":${json(change.after)}}\n`,
  });
}

export const diffCommand = command({
  use: "diff <revision> [revision]",
  short: "Shows the changes since a revision, or between two revisions",
  isExtension: true,
  flags: { prefix: stringFlag("Compare only keys with this prefix") },
  run: async (invocation) => {
    const [from, to] = invocation.args.map(revisionOf);
    if (from === undefined || invocation.args.length > 2) throw badArguments("diff requires one or two revisions");
    const session = await Session.of(invocation);
    const reader = await session.rangeReader();
    const range = keyRange(invocation.flags.prefix, undefined, { prefix: true, "from-key": false });
    const revision = to ?? (await reader.get({ ...range, limit: 1, keysOnly: true })).header!.revision;
    const keys = (at: number): AsyncIterator<KeyValue, void> => reader.keys({ ...range, revision: at, keysOnly: true });
    for await (const found of alignKeys(keys(from), keys(revision))) {
      if (found.before?.modRevision === found.after?.modRevision) continue;
      const [before, after] = [
        await withValue(reader, found.before, from),
        await withValue(reader, found.after, revision),
      ];
      // Rewritten with the same value.
      if (before !== undefined && after !== undefined && Buffer.compare(before.value, after.value) === 0) continue;
      await showChange(session, { before, after }, invocation.environment);
    }
  },
});
