/** Disks of a test's own, which run full or stand still when it wants. Only root may mount them. */
import { spawn, spawnSync, type ChildProcess } from "node:child_process";
import { statfsSync } from "node:fs";

const mount = (...args: string[]) => spawnSync("mount", args, { encoding: "utf8" });

/** A file system in memory, whose size a test changes. */
export class SmallDisk {
  readonly path: string;

  private constructor(path: string) {
    this.path = path;
  }

  /** At the folder `path`, which is there; a string says why there is none. */
  static mount(path: string, megabytes: number): SmallDisk | string {
    const made = mount("-t", "tmpfs", "-o", `size=${megabytes}m,mode=700`, "none", path);
    if (made.status !== 0) return `cannot mount a tmpfs: ${made.error?.message ?? made.stderr.trim()}`;
    return new SmallDisk(path);
  }

  resize(megabytes: number): void {
    const changed = mount("-o", `remount,size=${megabytes}m`, this.path);
    if (changed.status !== 0) throw new Error(changed.stderr);
  }

  /** Makes it so small that only so much is free. */
  setFreeSpace(freeMegabytes: number): void {
    const { blocks, bfree, bsize } = statfsSync(this.path);
    this.resize(Math.ceil(((blocks - bfree) * bsize) / 2 ** 20) + freeMegabytes);
  }

  /** Also while somebody still has files open there. */
  unmount(): void {
    spawnSync("umount", ["-l", this.path]);
  }
}

/** After so long a disk that stands still goes on by itself: no process on it could be ended, whatever became of the test. */
const freezeSecondsMax = 120;

/** A file system of its own on which every write and flush waits for as long as the test wants. */
export class FreezableDisk {
  readonly path: string;
  #guard: ChildProcess | null = null;

  private constructor(path: string) {
    this.path = path;
  }

  /** At the folder `path`, which is there, and in the file `image`, which is made; a string says why there is none. */
  static mount(path: string, image: string, megabytes: number): FreezableDisk | string {
    const script = `truncate -s ${megabytes}M "$1" && mkfs.ext4 -q "$1" && mount -o loop "$1" "$0" && fsfreeze --version`;
    const made = spawnSync("sh", ["-c", script, path, image], { encoding: "utf8" });
    if (made.status === 0) return new FreezableDisk(path);
    spawnSync("umount", [path]);
    return `cannot mount an ext4 image: ${made.error?.message ?? made.stderr.trim()}`;
  }

  freeze(): void {
    const frozen = spawnSync("fsfreeze", ["-f", this.path], { encoding: "utf8" });
    if (frozen.status !== 0) throw new Error(frozen.stderr);
    const script = `sleep ${freezeSecondsMax}; exec fsfreeze -u "$0"`;
    this.#guard = spawn("sh", ["-c", script, this.path], { stdio: "ignore", detached: true });
    this.#guard.unref();
  }

  thaw(): void {
    if (this.#guard === null) return;
    spawnSync("fsfreeze", ["-u", this.path]);
    // With the `sleep` that it waits for.
    process.kill(-this.#guard.pid!, "SIGKILL");
    this.#guard = null;
  }

  unmount(): void {
    this.thaw();
    spawnSync("umount", ["-l", this.path]);
  }
}
