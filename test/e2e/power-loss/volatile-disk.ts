/** A disk that can lose power, and with it what was not synced. The FUSE file system in volatile-disk/ implements it. */
import { spawn, spawnSync, type ChildProcessByStdio } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { failInCi, goProgram, packageRoot, type Prng } from "../../support/index.js";

export interface DiskSettings {
  /** Bounds of the random duration of a sync. Default: 0. */
  readonly syncMsMin?: number;
  readonly syncMsMax?: number;
  /** Syncs of these paths do nothing, as if the program did not make them. The path of a directory ends in a slash. */
  readonly ignoredSyncs?: RegExp | undefined;
  /** Syncs of these paths hang until the settings change. */
  readonly stalledSyncs?: RegExp;
  /** Shrinks the disk so that this much space is free now. Writes that need more fail. Default: it never fills up. */
  readonly freeBytes?: number;
}

/** The probabilities with which each unsynced change survives a power loss. */
export interface Survival {
  readonly sectors: number;
  readonly directoryChanges: number;
  /** If true, the disk only stops completing syncs. After `powerOn`, unsynced changes are visible and still unsynced. */
  readonly keepsPower?: boolean;
}

export const nothingSurvives: Survival = { sectors: 0, directoryChanges: 0 };

/** Lets a test kill a process before its next sync completes. */
export const onlyProcessDies: Survival = { ...nothingSurvives, keepsPower: true };

export const randomSurvival = (prng: Prng): Survival => ({
  sectors: prng.pick([0, 0, 0.1, 0.5, 0.9, 1]),
  directoryChanges: prng.pick([0, 0.5, 1]),
});

/** The moment at which the power fails. */
export interface Trigger {
  /**
   * Matches an operation and its path on the disk, as in "write member/snap/db". The operations are create, write,
   * resize, rename (with the new path), unlink, sync (which has begun) and synced (which has not returned yet).
   */
  readonly at: RegExp;
  /** Number of further matching operations after the first. */
  readonly skip: number;
  /** Replaces `at` after its first match. */
  readonly counted?: RegExp;
  readonly survival: Survival;
}

export interface PowerLoss {
  /** The last operation if a trigger has cut the power, and otherwise empty. */
  readonly operation: string;
  /** What happened to the unsynced changes. */
  readonly counts: Readonly<Record<"lostSectors" | "keptSectors" | "lostDirectoryChanges", number>>;
}

/** A member sizes its buffers and WAL segments from the volume's size. This gives it the smallest, 1 MiB. */
const smallVolumeBytes = 32 << 20;

const program = (): Promise<string | null> =>
  goProgram("volatile-disk", join(packageRoot, "test", "e2e", "power-loss", "volatile-disk"));

/** Returns the reason why this machine cannot provide such a disk, or false. */
export async function volatileDiskSkip(): Promise<string | false> {
  if (existsSync("/dev/fuse") && spawnSync("unshare", ["--mount", "true"]).status === 0)
    return (await program()) === null && "Go is missing";
  const reason = "FUSE or the permission to mount it is missing";
  failInCi(reason);
  return reason;
}

export class VolatileDisk {
  /** Null while the disk has power. After a loss, syncs hang and nothing else becomes durable. */
  loss: PowerLoss | null = null;
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #exited: Promise<unknown>;
  readonly #pending: (() => void)[] = [];

  private constructor(command: string, args: readonly string[]) {
    // In its own process group, it outlives a killed test for long enough to unmount itself.
    this.#child = spawn(command, args, { stdio: ["pipe", "pipe", "inherit"], detached: true });
    this.#exited = once(this.#child, "close");
    createInterface(this.#child.stdout).on("line", (line) => {
      if (line === "null") this.#pending.shift()!();
      else this.loss = JSON.parse(line) as PowerLoss;
    });
  }

  /** Mounts an empty disk on the directory `path`, which it creates if necessary. */
  static async mount(path: string, seed: number, volumeBytes = smallVolumeBytes): Promise<VolatileDisk> {
    await mkdir(path, { recursive: true });
    const disk = new VolatileDisk((await program())!, [path, String(seed), String(volumeBytes)]);
    await disk.powerOn();
    return disk;
  }

  /** Replaces all settings. They outlast a power loss. */
  configure(settings: DiskSettings): Promise<void> {
    return this.#send({
      configure: {
        ...settings,
        ignoredSyncs: settings.ignoredSyncs?.source,
        stalledSyncs: settings.stalledSyncs?.source,
      },
    });
  }

  /** Schedules a power loss, which sets `loss`. */
  arm(trigger: Trigger): Promise<void> {
    return this.#send({ arm: { ...trigger, at: trigger.at.source, counted: trigger.counted?.source } });
  }

  /** Cuts the power now, unless it has already failed. */
  async cutPower(survival: Survival): Promise<PowerLoss> {
    await this.#send({ cut: survival });
    return this.loss!;
  }

  /**
   * Mounts what has survived the power loss. The caller must have sent SIGKILL to the processes that used the disk.
   * One that hangs in a sync exits only after this call.
   */
  powerOn(): Promise<void> {
    this.loss = null;
    return this.#send({ powerOn: true });
  }

  async unmount(): Promise<void> {
    this.#child.stdin.end();
    await this.#exited;
  }

  #send(command: object): Promise<void> {
    this.#child.stdin.write(`${JSON.stringify(command)}\n`);
    return new Promise((resolve, reject) => {
      this.#pending.push(resolve);
      void this.#exited.then(() => reject(new Error("the process of the disk has exited")));
    });
  }
}
