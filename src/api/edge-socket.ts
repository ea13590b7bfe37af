/**
 * A Unix socket through which the edge reaches the HTTP thread. On Linux its file exists only until that thread is
 * listening; after that it is reached through a file descriptor. A socket file would break tools that copy the data
 * directory (Go's `os.CopyFS` fails on it), and this way a killed member leaves nothing behind.
 * Thread: main.
 */
import { closeSync, existsSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { pinSocketToFd } from "../platform/native/index.js";

const procFdDir = "/proc/self/fd";

export class EdgeSocket {
  /** The path to which the edge connects. Connections fail until the HTTP thread is listening. */
  readonly path: string;
  readonly #file: string;
  /** The descriptor that `path` refers to, or null on systems without /proc/self/fd. */
  readonly #descriptor: number | null;
  /** Descriptor of the socket's directory. Open only between `prepareListen` and `ready`. */
  #dirDescriptor = 0;

  /** `file` must be in a directory that other users cannot read. */
  constructor(file: string) {
    const hasProcFd = existsSync(procFdDir);
    this.#file = hasProcFd ? file : join(mkdtempSync(join(tmpdir(), "etcd-")), basename(file));
    this.#descriptor = hasProcFd ? openSync("/dev/null", "r") : null;
    this.path = this.#descriptor === null ? this.#file : `${procFdDir}/${this.#descriptor}`;
  }

  /** Removes the socket file, which remains if a member stops or is killed while it is starting to listen. */
  clear(): void {
    rmSync(this.#file, { force: true });
  }

  /**
   * Returns the path on which the HTTP thread must listen. It goes through the directory's descriptor, to stay within
   * the length limit of socket paths.
   */
  prepareListen(): string {
    if (this.#descriptor === null) return this.#file;
    this.#dirDescriptor = openSync(dirname(this.#file), "r");
    return `${procFdDir}/${this.#dirDescriptor}/${basename(this.#file)}`;
  }

  /** Called once the HTTP thread is listening. Points the descriptor at the socket and removes the file. */
  ready(): void {
    if (this.#descriptor === null) return;
    pinSocketToFd(this.#file, this.#descriptor);
    closeSync(this.#dirDescriptor);
  }

  /** Releases the socket. Call after the edge has stopped. */
  close(): void {
    if (this.#descriptor === null) rmSync(dirname(this.#file), { recursive: true, force: true });
    else closeSync(this.#descriptor);
  }
}
