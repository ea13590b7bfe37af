/**
 * Entry point of the store process (see `IsolatedStore`). Its main thread must not make blocking calls on the
 * destination, so that it always notices when the member is gone.
 */
import { closeSync, existsSync, readdirSync, readlinkSync } from "node:fs";
import { openBackupStore } from "./open-store.js";
import { failureOf, type FromStoreProcess, type ToStoreProcess } from "./store-messages.js";
import { StoreService } from "./store-service.js";

/** LMDB opens the database without O_CLOEXEC. An inherited descriptor would keep its locks and its disk space. */
function closeInheritedFiles(): void {
  if (!existsSync("/proc/self/fd")) return;
  // A single-file program reads its code from its own file and from memory files.
  const program = readlinkSync("/proc/self/exe");
  const isInherited = (path: string): boolean => /^\/(?!dev\/null$|memfd:)/.test(path) && path !== program;
  for (const fd of readdirSync("/proc/self/fd").map(Number)) {
    try {
      if (fd > 2 && isInherited(readlinkSync(`/proc/self/fd/${fd}`))) closeSync(fd);
    } catch {
      // The descriptor of the listing itself is already closed.
    }
  }
}

/**
 * Kills this process and its process group, which includes AWS credential helpers. A normal exit would wait for threads
 * that are blocked on the backup destination.
 */
const killGroup = (): void => void process.kill(-process.pid, "SIGKILL");
const respond = (response: FromStoreProcess): void => void process.send!(response, undefined, undefined, () => {});

closeInheritedFiles();
// A service manager signals every process of the unit, but the member still has its last entries to store.
for (const signal of ["SIGTERM", "SIGINT", "SIGHUP", "SIGUSR1", "SIGUSR2"] as const) process.on(signal, () => {});
process.on("disconnect", killGroup);
if (!process.connected) killGroup();

let service: StoreService;
process.on("message", (message: ToStoreProcess) => {
  if (message.type === "open") service = new StoreService(openBackupStore(message.location, message.options));
  else
    service.handle(message.request).then(
      (value) => respond({ id: message.id, value }),
      (error: Error) => respond({ id: message.id, failure: failureOf(error) }),
    );
});
