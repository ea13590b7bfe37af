/** What revert and import share: writing in batches, and previewing, applying and reporting a plan. */
import { clientText, type EtcdClient } from "../../client/index.js";
import { quoteBytes } from "../../platform/base/index.js";
import {
  BatchWriter,
  Plan,
  type RangeReader,
  type Change,
  type Counts,
  type PlanListener,
  type SkipReason,
} from "../bulk/index.js";
import { boolFlag, CommandError, ExitCode, printError, type Flags, type Invocation } from "../cli/index.js";
import { showChange } from "./diff.js";
import type { Session } from "./session.js";

export const planFlags = {
  diff: boolFlag("Show each change, like diff -u"),
  "only-missing": boolFlag("Only create missing keys, and touch nothing that exists"),
};

const stopSignals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

const skipTexts: Readonly<Record<SkipReason, string>> = {
  conflict: "conflict: another client has changed it in the meantime",
  leased: "it has or had a lease, as locks do; --include-leased reverts such keys too",
  "lease-ended": "its lease has ended; if it once had none, use --to-revision with a revision from that time",
  "too-large": "it exceeds --max-request-bytes, or a proxy's size limit",
};

/** The server decides how large a value may be. Rejections that the writer recovers from are not logged. */
function connectForWriting(session: Session): Promise<EtcdClient> {
  const requestBytesMax = session.flags["max-request-bytes"] || Infinity;
  return session.connect(session.endpoints, session.security, { requestBytesMax, onFailure: undefined });
}

/** Calls `write` with a writer that a signal stops. If it fails, the error ends with the result of `advice`. */
export async function withWriter(
  session: Session,
  write: (writer: BatchWriter) => Promise<void>,
  advice: (writer: BatchWriter) => string,
): Promise<void> {
  const stop = new AbortController();
  const interrupt = (): void => stop.abort(new Error("interrupted"));
  const writer = new BatchWriter(await connectForWriting(session), session.flags["command-timeout"], stop.signal);
  for (const signal of stopSignals) process.once(signal, interrupt);
  try {
    await write(writer);
  } catch (error) {
    throw new CommandError(
      stop.signal.aborted ? ExitCode.Interrupted : ExitCode.Error,
      `${clientText(error)}\n${advice(writer)}`,
    );
  } finally {
    for (const signal of stopSignals) process.off(signal, interrupt);
  }
}

export const printSkipped = (key: Uint8Array, why: string): void => printError(`Skipping ${quoteBytes(key)}: ${why}\n`);

interface PlanSettings {
  readonly reader: RangeReader;
  readonly includesLeased: boolean;
  /** Called for each change that becomes part of the plan. */
  readonly onPlanned?: (change: Change) => void;
}

/** Returns an empty plan that follows `planFlags`. */
export function newPlan(
  invocation: Invocation<Flags>,
  session: Session,
  { reader, includesLeased, onPlanned }: PlanSettings,
): Plan {
  const { format } = session.display;
  // Otherwise the command would fail only after its writes.
  if (format !== "simple" && format !== "json")
    throw new CommandError(ExitCode.BadFeature, `${format} not supported as output format`);
  const { diff, "only-missing": onlyMissing } = invocation.flagSet.values(planFlags);
  const listener: PlanListener = {
    planned: async (change) => {
      onPlanned?.(change);
      if (diff) await showChange(session, change, invocation.environment);
    },
    skipped: (key, reason) => printSkipped(key, skipTexts[reason]),
  };
  const plan = new Plan({ reader, listener, onlyMissing, includesLeased });
  invocation.cleanups.push(() => plan.close());
  return plan;
}

export function applyPlan(session: Session, plan: Plan): Promise<void> {
  const total = plan.writeCount;
  const advice = ({ writtenCount, uncertainCount, rejectedWrite }: BatchWriter): string =>
    (rejectedWrite === null ? "" : `The server rejected the key ${quoteBytes(rejectedWrite.key)}. `) +
    `${writtenCount} of ${total} changes were made${uncertainCount === 0 ? "" : `, and possibly ${uncertainCount} more`}. To finish, repeat the command.`;
  return withWriter(session, (writer) => plan.apply(writer), advice);
}

/** Prints the result of a plan. Throws CommandError if it has skipped a key. */
export function showResult(
  { display }: Session,
  result: Counts & { readonly applied: boolean; readonly undoRevision?: number },
): void {
  const { applied, created, changed, deleted, untouched, skipped } = result;
  const summary = applied
    ? `Keys: ${created} created, ${changed} changed, ${deleted} deleted`
    : `Preview; nothing was written. Keys: ${created} to create, ${changed} to change, ${deleted} to delete`;
  display.show({
    simple: () => `${summary}, ${untouched} untouched, ${skipped} skipped\n`,
    json: () => `${JSON.stringify(result)}\n`,
  });
  if (skipped > 0) throw new CommandError(ExitCode.Incomplete);
}
