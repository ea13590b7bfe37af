/**
 * A Unix socket through which the edge reaches the HTTP thread. On Linux its file exists only until that thread is
 * listening; after that it is reached through a file descriptor. A socket file would break tools that copy the data
 * directory (Go's `os.CopyFS` fails on it), and this way a killed member leaves nothing behind.
 * The file is created in the data directory or, if that volume cannot hold sockets, in a private temporary directory.
 *
 * Thread: main.
 */
import { accessSync, closeSync, constants, existsSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { pinSocketToFd } from "../platform/native/index.js";

const procFdDir = "/proc/self/fd";
const memoryDir = "/dev/shm";

export class EdgeSocket {
  /** The path to which the edge connects. Connections fail until the HTTP thread is listening. */
  readonly path: string;
  #file: string;
  /** The directory that was created for the file, if any. */
  #temporaryDir: string | null = null;
  /** The descriptor that `path` refers to, or null on systems without /proc/self/fd. */
  readonly #descriptor: number | null;
  /** Descriptor of the socket's directory. Open only between `prepareListen` and `ready`. */
  #dirDescriptor: number | null = null;

  /** `file` must be in a directory that other users cannot read. */
  constructor(file: string) {
    const hasProcFd = existsSync(procFdDir);
    this.#file = file;
    if (!hasProcFd) this.#moveTo(tmpdir());
    this.#descriptor = hasProcFd ? openSync("/dev/null", "r") : null;
    this.path = this.#descriptor === null ? this.#file : `${procFdDir}/${this.#descriptor}`;
  }

  /** Returns a socket whose file is in memory if possible, so that a stalled disk cannot block its creation. */
  static inMemory(): EdgeSocket {
    const socket = new EdgeSocket("http.sock");
    try {
      socket.#moveTo(isWritable(memoryDir) ? memoryDir : tmpdir());
    } catch (error) {
      socket.close();
      throw error;
    }
    return socket;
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
    // A container with a read-only root file system usually still has /dev/shm.
    const fallbacks = [tmpdir(), memoryDir].filter(isWritable);
    for (;;) {
      this.#dirDescriptor = openSync(dirname(this.#file), "r");
      const path = `${procFdDir}/${this.#dirDescriptor}/${basename(this.#file)}`;
      const fallback = fallbacks.shift();
      if (fallback === undefined || canListen(path)) return path;
      this.#closeDir();
      this.#moveTo(fallback);
    }
  }

  #closeDir(): void {
    if (this.#dirDescriptor !== null) closeSync(this.#dirDescriptor);
    this.#dirDescriptor = null;
  }

  #moveTo(parent: string): void {
    this.#removeTemporaryDir();
    this.#temporaryDir = mkdtempSync(join(parent, "etcd-"));
    this.#file = join(this.#temporaryDir, basename(this.#file));
  }

  #removeTemporaryDir(): void {
    if (this.#temporaryDir !== null) rmSync(this.#temporaryDir, { recursive: true, force: true });
    this.#temporaryDir = null;
  }

  /** Called once the HTTP thread is listening. Points the descriptor at the socket and removes the file. */
  ready(): void {
    if (this.#descriptor === null) return;
    // --rejoin-after-loss may have renamed the directory since `prepareListen`.
    pinSocketToFd(`${procFdDir}/${this.#dirDescriptor}/${basename(this.#file)}`, this.#descriptor);
    this.#closeDir();
    this.#removeTemporaryDir();
  }

  /** Releases the socket. Call once the edge no longer connects to it. */
  close(): void {
    this.#closeDir();
    this.#removeTemporaryDir();
    if (this.#descriptor !== null) closeSync(this.#descriptor);
  }
}

function isWritable(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Returns whether a socket can be created at `path`. Node binds a Unix socket before `listen` returns. */
function canListen(path: string): boolean {
  const server = createServer()
    .on("error", () => {})
    .listen({ path, exclusive: true });
  const { listening } = server;
  server.close();
  // A FUSE file system can leave a regular file behind.
  rmSync(path, { force: true });
  return listening;
}
