/** Reads the changes under a prefix from a backup or a snapshot. etcdutl does the work, because it has the storage code. */
import { once } from "node:events";
import { join } from "node:path";
import { packageRoot, type Environment } from "../../../platform/base/index.js";
import { decodeKeyValue } from "../../../proto/index.js";
import type { KeyEvent } from "../../bulk/index.js";
import { CommandError, ExitCode, standardFiles } from "../../cli/index.js";

export interface TimedEvent extends KeyEvent {
  /** When the change was committed, if that is known. */
  readonly timeMs?: number | undefined;
}

/** A put in a backup or snapshot. `key` and the value's `sha256` are in base64. */
export interface Sample {
  readonly key: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly sha256: string;
}

/** The revisions of which a source has every change, apart from the gaps. */
export interface Coverage {
  readonly firstRevision: number;
  readonly lastRevision: number;
  /** `last` is null if the end of the backup is unknown. */
  readonly gaps: readonly { readonly first: number; readonly last: number | null }[];
}

/** The last line of the output, which src/tools/etcdutl/event-printer.ts writes. */
export interface Summary extends Coverage {
  /** The first revision at or after the time that --since gives. */
  readonly sinceRevision?: number;
  /** In hexadecimal. */
  readonly memberIds: readonly string[];
  readonly samples: readonly Sample[];
}

/**
 * Yields the output of `etcdutl snapshot events`, oldest first. Throws CommandError after the last event if that command
 * has failed, so the caller must not act before the end.
 */
export async function* storedEvents(
  args: readonly string[],
  environment: Environment,
): AsyncGenerator<TimedEvent, Summary, undefined> {
  const { spawn } = process.getBuiltinModule("node:child_process");
  const command = [join(packageRoot(), "dist", "bin", "etcdutl"), "snapshot", "events", ...args];
  const child = spawn(process.execPath, command, { env: environment, stdio: ["ignore", "pipe", standardFiles.error] });
  await once(child, "spawn");
  const closed = once(child, "close");
  let summary: Summary | undefined;
  try {
    let rest = "";
    for await (const chunk of child.stdout!.setEncoding("latin1")) {
      const lines = (chunk as string).split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop()!;
      for (const line of lines) {
        if (line.startsWith("END ")) summary = JSON.parse(line.slice("END ".length)) as Summary;
        else yield eventOf(line);
      }
    }
    await closed;
  } finally {
    child.kill();
  }
  if (child.signalCode !== null) throw new CommandError(ExitCode.Error, `etcdutl was ended by ${child.signalCode}`);
  // It has printed its own error.
  if (child.exitCode !== 0) throw new CommandError(child.exitCode!);
  if (summary === undefined) throw new CommandError(ExitCode.Error, "the output of etcdutl is incomplete");
  return summary;
}

function eventOf(line: string): TimedEvent {
  const [type, revision, kv = "", time] = line.split(" ");
  const timeMs = time === undefined ? undefined : Number(time);
  return Object.assign(decodeKeyValue(Buffer.from(kv, "base64")), {
    modRevision: Number(revision),
    isDelete: type === "DELETE",
    timeMs,
  });
}
