/** etcdctl diff (an etcd-ts extension): shows how keys changed between two revisions. */
import {
  command,
  CommandError,
  ExitCode,
  FlagError,
  painter,
  parseInteger,
  printable,
  clampToSafeInteger,
  stringFlag,
  textOf,
} from "../cli/index.js";
import type { Paint } from "../cli/index.js";
import { KeyValueDescriptor } from "../../proto/index.js";
import type { KeyValue } from "../../proto/index.js";
import { messageJson } from "./display.js";
import { RangeReader } from "./range-reader.js";
import { keyRange } from "./range.js";
import { Session } from "./session.js";

function revisionOf(given: string): number {
  try {
    const revision = clampToSafeInteger(parseInteger(given, 10));
    if (revision < 1) throw new FlagError("revisions start at 1");
    return revision;
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    throw new CommandError(ExitCode.BadArgs, `bad revision (${error.message})`);
  }
}

interface Change {
  readonly before: KeyValue | undefined;
  readonly after: KeyValue | undefined;
}

type Keys = AsyncGenerator<KeyValue, void, undefined>;

/** Merges two ordered key lists, and yields the keys that were created, deleted or written. */
async function* changesOf(old: Keys, now: Keys): AsyncGenerator<Change, void, undefined> {
  const nextOf = async (keys: Keys): Promise<KeyValue | undefined> => (await keys.next()).value ?? undefined;
  let [before, after] = [await nextOf(old), await nextOf(now)];
  while (before !== undefined || after !== undefined) {
    const order = before === undefined ? 1 : after === undefined ? -1 : Buffer.compare(before.key, after.key);
    if (order !== 0 || before!.modRevision !== after!.modRevision)
      yield { before: order <= 0 ? before : undefined, after: order >= 0 ? after : undefined };
    if (order <= 0) before = await nextOf(old);
    if (order >= 0) after = await nextOf(now);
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

/** Formats a change like `diff -u`, with the key as the file name. */
async function patchOf({ before, after }: Change, paint: Paint): Promise<string> {
  const { hunkLines } = await import("./unified-diff.js");
  const name = (kv: KeyValue): string => printable(textOf(kv.key));
  const header = (kv?: KeyValue): string =>
    kv === undefined ? "/dev/null" : `${name(kv)}\trevision ${kv.modRevision}`;
  const value = (kv?: KeyValue): string => (kv === undefined ? "" : textOf(kv.value));
  const [from, to] = [value(before), value(after)];
  if (from.includes("\0") || to.includes("\0")) return `Binary values of ${name((after ?? before)!)} differ\n`;
  return [`--- ${header(before)}`, `+++ ${header(after)}`, ...hunkLines(from, to).map((line) => printable(line, "\t"))]
    .map((line) => `${line[0]! in styles ? paint(styles[line[0] as keyof typeof styles], line) : line}\n`)
    .join("");
}

export const diffCommand = command({
  use: "diff <revision> [revision]",
  short: "Shows the changes since a revision, or between two revisions",
  isExtension: true,
  flags: { prefix: stringFlag("Compare only keys with this prefix") },
  run: async (invocation) => {
    const [from, to] = invocation.args.map(revisionOf);
    if (from === undefined || invocation.args.length > 2)
      throw new CommandError(ExitCode.BadArgs, "diff requires one or two revisions");
    const session = await Session.of(invocation);
    const reader = await RangeReader.open(session);
    const range = keyRange(invocation.flags.prefix, undefined, { prefix: true, "from-key": false });
    const revision = to ?? (await reader.get({ ...range, limit: 1, keysOnly: true })).header!.revision;
    const keys = (at: number): Keys => reader.keys({ ...range, revision: at, keysOnly: true });
    const paint = painter(invocation.environment);
    for await (const found of changesOf(keys(from), keys(revision))) {
      const [before, after] = [
        await withValue(reader, found.before, from),
        await withValue(reader, found.after, revision),
      ];
      // Rewritten with the same value.
      if (before !== undefined && after !== undefined && Buffer.compare(before.value, after.value) === 0) continue;
      const json = (kv: KeyValue | undefined): string =>
        kv === undefined ? "null" : messageJson(KeyValueDescriptor, kv);
      const patch = session.display.format === "json" ? "" : await patchOf({ before, after }, paint);
      session.display.show({
        simple: () => patch,
        json: () => `{"before":${json(before)},"after":${json(after)}}\n`,
      });
    }
  },
});
