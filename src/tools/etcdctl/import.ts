/** etcdctl import (an etcd-ts extension): validates the whole input, and then writes it. */
import { closeSync, openSync } from "node:fs";
import { quoteBytes, systemErrorText } from "../../platform/base/index.js";
import { clientText } from "../../client/index.js";
import { bytesOf, command, CommandError, ExitCode, printable, printError, readChunks } from "../cli/index.js";
import { boolFlag, standardFiles, stringFlag, uintFlag } from "../cli/index.js";
import { BatchWriter } from "./batch-writer.js";
import { encodings, RecordReader } from "./import-records.js";
import { InputError, jsonValues } from "./json-values.js";
import { PairSpool } from "./pair-spool.js";
import { Session } from "./session.js";

const stopSignals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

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

/** Spools all pairs but the first `skip`, and returns the number of pairs in the input. */
async function validate(path: string, reader: RecordReader, skip: number, spool: PairSpool): Promise<number> {
  let count = 0;
  try {
    for await (const value of jsonValues(chunksOf(path)))
      for (const pair of reader.pairsOf(value)) if (++count > skip) spool.add(pair);
    reader.end();
  } catch (error) {
    if (error instanceof InputError)
      throw new CommandError(ExitCode.InvalidInput, `${printable(error.message)} (no keys were written)`);
    if ((error as NodeJS.ErrnoException).syscall === undefined) throw error;
    throw new CommandError(ExitCode.Io, `cannot buffer the input in $TMPDIR: ${(error as Error).message}`);
  }
  if (skip > count) throw new CommandError(ExitCode.BadArgs, `--skip is ${skip}, but the input has ${count} keys`);
  return count;
}

function resumeText({ writtenCount, uncertainCount, rejectedPair }: BatchWriter, skip: number, total: number): string {
  const done = skip + writtenCount;
  const uncertain = uncertainCount === 0 ? "" : `, and possibly the next ${uncertainCount}`;
  const rejected =
    rejectedPair === null
      ? ""
      : `The server rejected the key ${quoteBytes(rejectedPair.key)} with a value of ${rejectedPair.value.length} bytes. ` +
        `Fix the cause, or leave the key out with --skip=${done + 1}.\n`;
  return `${rejected}${done} of ${total} keys were written${uncertain}. To resume, import the same input with --skip=${done}.`;
}

async function write(session: Session, spool: PairSpool, skip: number, total: number): Promise<void> {
  // The server decides how large a value may be. Rejections that the writer recovers from are not logged.
  const requestBytesMax = session.flags["max-request-bytes"] || Infinity;
  const client = await session.connect(session.endpoints, session.security, { requestBytesMax, onFailure: undefined });
  const stop = new AbortController();
  const interrupt = (): void => stop.abort(new Error("interrupted"));
  const writer = new BatchWriter(client, session.flags["command-timeout"], stop.signal);
  for (const signal of stopSignals) process.once(signal, interrupt);
  try {
    for (const block of spool.blocks()) await writer.write(block);
  } catch (error) {
    const code = stop.signal.aborted ? ExitCode.Interrupted : ExitCode.Error;
    throw new CommandError(code, `${clientText(error)}\n${resumeText(writer, skip, total)}`);
  } finally {
    for (const signal of stopSignals) process.off(signal, interrupt);
  }
}

export const importCommand = command({
  use: "import [file]",
  short: "Puts the keys from a file or standard input",
  long: `Puts the keys from a file or standard input.

The input is the output of "etcdctl export", "etcdctl get -w json" or "consul kv export", or JSON objects
with "key" and "value". It may be gzipped. All of it is validated before the first key is written.`,
  isExtension: true,
  flags: {
    "allow-partial": boolFlag("Import an export from which records are missing, such as a filtered one"),
    encoding: stringFlag("Encoding of keys and values: auto, base64 or text", "auto", { choices: encodings }),
    skip: uintFlag("Number of keys to skip at the start of the input, to resume a failed import"),
  },
  run: async (invocation) => {
    const { args, flags } = invocation;
    if (args.length > 1) throw new CommandError(ExitCode.BadArgs, "import accepts at most one file");
    const encoding = encodings.find((one) => one === flags.encoding);
    if (encoding === undefined) throw new CommandError(ExitCode.BadArgs, "--encoding must be auto, base64 or text");
    const session = await Session.of(invocation);
    const spool = new PairSpool();
    invocation.cleanups.push(() => spool.close());
    const reader = new RecordReader(encoding, flags["allow-partial"]);
    const total = await validate(args[0] ?? "-", reader, flags.skip, spool);
    for (const warning of reader.warnings) printError(`Warning: ${warning}\n`);
    if (total === 0)
      printError("Warning: the input has no keys; if it is an export, check that the export succeeded\n");
    await write(session, spool, flags.skip, total);
    printError(`imported ${total - flags.skip} keys\n`);
  },
});
