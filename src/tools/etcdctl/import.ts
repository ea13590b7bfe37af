/** etcdctl import (an etcd-ts extension): validates the whole input, and then writes it. */
import { closeSync, openSync } from "node:fs";
import { quoteBytes, systemErrorText } from "../../platform/base/index.js";
import type { KeyValue } from "../../proto/index.js";
import { finalState, Spool, type BatchWriter, type Change, type RangeReader } from "../bulk/index.js";
import {
  badArguments,
  bytesOf,
  command,
  CommandError,
  ExitCode,
  printable,
  printError,
  readChunks,
} from "../cli/index.js";
import { boolFlag, standardFiles, stringFlag, uintFlag } from "../cli/index.js";
import { encodings, RecordReader, type Pair } from "./import-records.js";
import { InputError, jsonValues } from "./json-values.js";
import { applyPlan, newPlan, planFlags, printSkipped, showResult, withWriter } from "./run-plan.js";
import { Session } from "./session.js";

/** Maximum number of concurrent reads. */
const lookupsMax = 32;

const leasedKeyChoices = ["report", "skip", "permanent"] as const;
type LeasedKeys = (typeof leasedKeyChoices)[number];

/** Yields the content of a file; "-" is standard input. */
function* chunksOf(path: string): Generator<Buffer, void, undefined> {
  let file: number | undefined;
  try {
    if (path !== "-") file = openSync(bytesOf(path), "r");
    yield* readChunks(file ?? standardFiles.input);
  } catch (error) {
    throw new CommandError(ExitCode.Io, systemErrorText(error, path === "-" ? "/dev/stdin" : path));
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

/** Spools the pairs to import but the first `skip`. Returns their total number, and the number of keys reported as skipped. */
async function validate(
  path: string,
  reader: RecordReader,
  { skip, leasedKeys }: { readonly skip: number; readonly leasedKeys: LeasedKeys },
  spool: Spool<Pair>,
): Promise<{ total: number; reported: number }> {
  let [count, reported] = [0, 0];
  try {
    for await (const value of jsonValues(chunksOf(path)))
      for (const { hadLease, ...pair } of reader.pairsOf(value)) {
        if (!hadLease || leasedKeys === "permanent") {
          if (++count > skip) spool.add(pair);
        } else if (leasedKeys === "report") {
          reported++;
          printSkipped(pair.key, "it had a lease, as locks do, and would never expire; see --leased-keys");
        }
      }
    reader.end();
  } catch (error) {
    if (error instanceof InputError)
      throw new CommandError(ExitCode.InvalidInput, `${printable(error.message)} (no keys were written)`);
    throw error;
  }
  if (skip > count) throw badArguments(`--skip is ${skip}, but the input has ${count} keys`);
  return { total: count, reported };
}

function resumeText({ writtenCount, uncertainCount, rejectedWrite }: BatchWriter, skip: number, total: number): string {
  const done = skip + writtenCount;
  const uncertain = uncertainCount === 0 ? "" : `, and possibly the next ${uncertainCount}`;
  const rejected =
    rejectedWrite === null
      ? ""
      : `The server rejected the key ${quoteBytes(rejectedWrite.key)} with a value of ${rejectedWrite.value.length} bytes. ` +
        `Fix the cause, or leave the key out with --skip=${done + 1}.\n`;
  return `${rejected}${done} of ${total} keys were written${uncertain}. To resume, import the same input with --skip=${done}.`;
}

function* keyValuesOf(pairs: Iterable<Pair>): Generator<KeyValue, void, undefined> {
  for (const { key, value } of pairs) yield { key, value, createRevision: 0, modRevision: 0, version: 0, lease: 0n };
}

/** Yields each key of the input once, with its state in the cluster. A range could include keys that the user may not read. */
async function* changesOf(pairs: Iterable<Pair>, reader: RangeReader): AsyncGenerator<Change, void, undefined> {
  const batch: KeyValue[] = [];
  const lookUp = (): Promise<Change[]> =>
    Promise.all(
      batch.splice(0).map(async (after) => ({ before: (await reader.get({ key: after.key })).kvs[0], after })),
    );
  for await (const kv of finalState(keyValuesOf(pairs))) if (batch.push(kv) === lookupsMax) yield* await lookUp();
  yield* await lookUp();
}

export const importCommand = command({
  use: "import [file]",
  short: "Puts the keys from a file or standard input",
  long: `Puts the keys from a file or standard input.

The input is the output of "etcdctl export", "etcdctl get -w json" or "consul kv export", or JSON objects
with "key" and "value". It may be gzipped. All of it is validated before the first key is written.`,
  isExtension: true,
  flags: {
    ...planFlags,
    preview: boolFlag("Only count the changes, and write nothing"),
    "allow-partial": boolFlag("Import input from which keys or all values are missing, such as a filtered export"),
    encoding: stringFlag("Encoding of keys and values: auto, base64 or text", "auto", { choices: encodings }),
    "leased-keys": stringFlag(
      "What to do with keys that had a lease: report (skip them, and exit with status 7), skip, or permanent (import them without a lease)",
      "report",
      { choices: leasedKeyChoices },
    ),
    skip: uintFlag("Number of keys to skip at the start of the input, to resume a failed import"),
  },
  run: async (invocation) => {
    const { args, flags } = invocation;
    if (args.length > 1) throw badArguments("import accepts at most one file");
    const encoding = encodings.find((one) => one === flags.encoding);
    if (encoding === undefined) throw badArguments("--encoding must be auto, base64 or text");
    const leasedKeys = leasedKeyChoices.find((one) => one === flags["leased-keys"]);
    if (leasedKeys === undefined) throw badArguments("--leased-keys must be report, skip or permanent");
    if (flags.diff && !flags.preview) throw badArguments("--diff requires --preview");
    const session = await Session.of(invocation);
    const spool = new Spool<Pair>();
    invocation.cleanups.push(() => spool.close());
    const reader = new RecordReader(encoding, flags["allow-partial"]);
    const { total, reported } = await validate(args[0] ?? "-", reader, { skip: flags.skip, leasedKeys }, spool);
    for (const warning of reader.warnings) printError(`Warning: ${warning}\n`);
    if (total + reported === 0)
      printError("Warning: the input has no keys; if it is an export, check that the export succeeded\n");
    if (flags.preview || flags["only-missing"]) {
      const cluster = await session.rangeReader();
      const plan = newPlan(invocation, session, { reader: cluster, includesLeased: true });
      for await (const change of changesOf(spool, cluster)) await plan.add(change);
      if (!flags.preview) await applyPlan(session, plan);
      return showResult(session, { applied: !flags.preview, ...plan.counts, skipped: plan.counts.skipped + reported });
    }
    const write = async (writer: BatchWriter): Promise<void> => {
      for (const block of spool.blocks()) await writer.write(block);
    };
    await withWriter(session, write, (writer) => resumeText(writer, flags.skip, total));
    printError(`imported ${total - flags.skip} keys\n`);
    if (reported > 0) throw new CommandError(ExitCode.Incomplete, `skipped ${reported} keys that had a lease`);
  },
});
