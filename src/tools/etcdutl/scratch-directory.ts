/** A temporary directory that is removed however the process ends. */
import { randomUUID } from "node:crypto";
import { mkdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/**
 * A signal handler would not run during the long synchronous reads of a database, and so would delay Ctrl-C. Instead,
 * a shell waits for the end of its input, which is a pipe from this process, and then removes the directory.
 */
const removerScript = 'trap "" HUP INT TERM; read -r line; rm -rf -- "$1"';

/** Calls `use` with a new directory under $TMPDIR. */
export async function withScratchDirectory<T>(use: (directory: string) => Promise<T>): Promise<T> {
  const directory = join(tmpdir(), `etcdutl-${randomUUID()}`);
  const remover = process
    .getBuiltinModule("node:child_process")
    .spawn("/bin/sh", ["-c", removerScript, "sh", directory], { stdio: ["pipe", "ignore", "ignore"], detached: true });
  // Without a shell, the directory is still removed on a normal exit.
  remover.on("error", () => {});
  try {
    mkdirSync(directory, { mode: 0o700 });
    try {
      return await use(directory);
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  } finally {
    remover.stdin.destroy();
  }
}
