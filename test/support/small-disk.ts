/** Dedicated file systems that a test can fill up or freeze. Mounting them requires root. */
import { execFileSync, spawn, spawnSync, type ChildProcess, type SpawnSyncReturns } from "node:child_process";
import { statfsSync, statSync } from "node:fs";
import { join } from "node:path";
import { runsTier } from "../../src/platform/base/test-tier.test-support.js";
import { failInCi } from "./etcd-cache.js";

const resizeAttemptsMax = 20;

const mount = (...args: string[]) => spawnSync("mount", args, { encoding: "utf8" });
const fallocate = (...args: string[]): void => void execFileSync("fallocate", args);

/** Returns the reason to skip a test. The basic tier must pass without root, so only the extended one fails in CI. */
function mountFailure(what: string, { error, stderr }: SpawnSyncReturns<string>): string {
  const reason = `cannot mount ${what}: ${error?.message ?? stderr.trim()}`;
  if (runsTier("extended")) failInCi(reason);
  return reason;
}

/** A tmpfs whose size a test can change. */
export class SmallDisk {
  readonly path: string;

  private constructor(path: string) {
    this.path = path;
  }

  /** Mounts the disk on the existing directory `path`. Returns the reason as a string if that fails. */
  static mount(path: string, megabytes: number): SmallDisk | string {
    const made = mount("-t", "tmpfs", "-o", `size=${megabytes}m,mode=700`, "none", path);
    if (made.status !== 0) return mountFailure("a tmpfs", made);
    return new SmallDisk(path);
  }

  resize(megabytes: number): void {
    const changed = mount("-o", `remount,size=${megabytes}m`, this.path);
    if (changed.status !== 0) throw new Error(changed.stderr);
  }

  /** Resizes the disk so that only `freeMegabytes` remain free. */
  setFreeSpace(freeMegabytes: number): void {
    for (let attempt = 1; ; attempt++) {
      const { blocks, bfree, bsize } = statfsSync(this.path);
      try {
        return this.resize(Math.ceil(((blocks - bfree) * bsize) / 2 ** 20) + freeMegabytes);
      } catch (error) {
        // The kernel rejects the size if a running process has exceeded it in the meantime.
        if (attempt === resizeAttemptsMax) throw error;
      }
    }
  }

  /**
   * Makes the disk full for the member in `dataDir`, as if its database had used up the reserve and all but
   * `freeMegabytes` of the free space. The database must not grow by more than 1 MiB during the call.
   */
  fill({ dataDir = this.path, freeMegabytes = 1 } = {}): void {
    const dbPath = join(dataDir, "member", "snap", "db");
    // The member's thresholds shrink with the volume, so keep it large enough for them to exceed what is left.
    fallocate("--length=128MiB", join(this.path, "application.log"));
    for (let isFull = false; !isFull;) {
      fallocate("--punch-hole", `--offset=${statSync(dbPath).size + 2 ** 20}`, "--length=1GiB", dbPath);
      this.setFreeSpace(freeMegabytes);
      const { blocks, size } = statSync(dbPath);
      isFull = blocks * 512 - size < 2 * 2 ** 20;
    }
  }

  /** Unmounts the disk, even if files on it are still open. */
  unmount(): void {
    spawnSync("umount", ["-l", this.path]);
  }
}

/**
 * A frozen disk thaws automatically after this long. Otherwise a test that died would leave unkillable processes
 * blocked on it.
 */
const freezeSecondsMax = 120;

/** A file system that a test can freeze, which blocks every write and flush until it is thawed. */
export class FreezableDisk {
  readonly path: string;
  #guard: ChildProcess | null = null;

  private constructor(path: string) {
    this.path = path;
  }

  /**
   * Creates the file `image` and mounts it on the existing directory `path`. Returns the reason as a string if that
   * fails.
   */
  static mount(path: string, image: string, megabytes: number): FreezableDisk | string {
    const script = `truncate -s ${megabytes}M "$1" && mkfs.ext4 -q "$1" && mount -o loop "$1" "$0" && fsfreeze --version`;
    const made = spawnSync("sh", ["-c", script, path, image], { encoding: "utf8" });
    if (made.status === 0) return new FreezableDisk(path);
    spawnSync("umount", [path]);
    return mountFailure("an ext4 image", made);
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
    // Kill the whole process group, including the guard's `sleep`.
    if (this.#guard.exitCode === null) process.kill(-this.#guard.pid!, "SIGKILL");
    this.#guard = null;
  }

  unmount(): void {
    this.thaw();
    spawnSync("umount", ["-l", this.path]);
  }
}
