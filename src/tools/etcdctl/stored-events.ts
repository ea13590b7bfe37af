/** Reads the changes under a prefix from a backup or a snapshot. etcdutl does the work, because it has the storage code. */
import { once } from "node:events";
import { join } from "node:path";
import { packageRoot, type Environment } from "../../platform/base/index.js";
import { decodeKeyValue } from "../../proto/index.js";
import type { KeyEvent } from "../bulk/index.js";
import { CommandError, ExitCode, standardFiles } from "../cli/index.js";

export interface TimedEvent extends KeyEvent {
  /** When the change was committed, if that is known. */
  readonly timeMs?: number | undefined;
}

/**
 * Yields the output of `etcdutl snapshot events`, oldest first. Throws CommandError after the last event if that command
 * has failed, so the caller must not act before the end.
 */
export async function* storedEvents(
  args: readonly string[],
  environment: Environment,
): AsyncGenerator<TimedEvent, void, undefined> {
  const { spawn } = process.getBuiltinModule("node:child_process");
  const command = [join(packageRoot(), "dist", "bin", "etcdutl"), "snapshot", "events", ...args];
  const child = spawn(process.execPath, command, { env: environment, stdio: ["ignore", "pipe", standardFiles.error] });
  await once(child, "spawn");
  const closed = once(child, "close");
  try {
    let rest = "";
    for await (const chunk of child.stdout!.setEncoding("latin1")) {
      const lines = (chunk as string).split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop()!;
      for (const line of lines) yield eventOf(line);
    }
    await closed;
  } finally {
    child.kill();
  }
  if (child.signalCode !== null) throw new CommandError(ExitCode.Error, `etcdutl was ended by ${child.signalCode}`);
  // It has printed its own error.
  if (child.exitCode !== 0) throw new CommandError(child.exitCode!);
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
