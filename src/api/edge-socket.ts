/**
 * A Unix socket by which the edge reaches the HTTP thread. On Linux it has a file only while that thread begins to listen,
 * since a socket in a data folder is in the way of whoever copies that: Go's `os.CopyFS` ends there. A descriptor leads to
 * it then, and a member that is killed leaves nothing behind.
 * Thread: main.
 */
import { closeSync, existsSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { pinSocketToFd } from "../platform/native/index.js";

const procFdDir = "/proc/self/fd";

export class EdgeSocket {
  /** For the edge, which finds nobody there until the thread listens. */
  readonly path: string;
  readonly #file: string;
  /** Leads to the socket; null: there are no such paths. */
  readonly #descriptor: number | null;
  /** Of the file's folder, while the thread begins to listen. */
  #dirDescriptor = 0;

  /** `file` is in a folder that nobody else reads. */
  constructor(file: string) {
    const hasProcFd = existsSync(procFdDir);
    this.#file = hasProcFd ? file : join(mkdtempSync(join(tmpdir(), "etcd-")), basename(file));
    this.#descriptor = hasProcFd ? openSync("/dev/null", "r") : null;
    this.path = this.#descriptor === null ? this.#file : `${procFdDir}/${this.#descriptor}`;
  }

  /** Removes what a member has left that was killed while it began to listen. */
  clear(): void {
    rmSync(this.#file, { force: true });
  }

  /** Where the thread is to listen. By way of the folder's descriptor it is short enough for a socket. */
  prepareListen(): string {
    if (this.#descriptor === null) return this.#file;
    this.#dirDescriptor = openSync(dirname(this.#file), "r");
    return `${procFdDir}/${this.#dirDescriptor}/${basename(this.#file)}`;
  }

  /** The thread listens. */
  ready(): void {
    if (this.#descriptor === null) return;
    pinSocketToFd(this.#file, this.#descriptor);
    closeSync(this.#dirDescriptor);
  }

  /** The edge has ended. */
  close(): void {
    if (this.#descriptor === null) rmSync(dirname(this.#file), { recursive: true, force: true });
    else closeSync(this.#descriptor);
  }
}
