/**
 * A filled store: the data directories of a cluster, which outlive its processes. It also controls whether its files
 * are in the page cache.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { base64, ClusterMember, freePorts, type JsonObject, type MemoryCgroup } from "../../../test/support/index.js";
import { callMember } from "../system-under-test.js";
import type { Generator } from "./generator.js";

/** A server and its flags. Systems with the same `format` share their stores. */
export interface System {
  readonly name: string;
  readonly format: string;
  readonly command: readonly string[];
  readonly flags: readonly string[];
}

export interface Content {
  /** Total size of the values. */
  readonly sizeGB: number;
  readonly members: number;
  /** Random bytes of log-normal sizes, compressible pods, or random bytes of the given size. */
  readonly values: "mixed" | "pods" | number;
}

/** The file that marks a store as completely filled. It has the ports, because members store their peers' URLs. */
interface Manifest {
  readonly ports: readonly number[];
  objects: number;
}

/** Timeout for a start or a maintenance operation. */
export const operationMsMax = 900_000;
const fillMsMax = 4 * 3_600_000;
const callMsMax = 30_000;
const pollMs = 20;
const probeKey = base64("probe");
/** With the default snapshot settings, etcd would keep gigabytes of the fill's large Raft entries in memory. */
const fillFlags = ["--unsafe-no-fsync", "--snapshot-count=200", "--snapshot-catchup-entries=200"];

export const contentText = ({ sizeGB, members, values }: Content): string =>
  `${sizeGB} GB${values === "pods" ? " of pods" : ""}, ${members === 1 ? "1 member" : `${members} members`}`;

export class Store {
  readonly dir: string;
  /** Whether the members' last processes were killed, so that the next start is a crash recovery. */
  wasKilled = false;
  readonly #system: System;
  readonly #content: Content;
  readonly #manifest: Manifest;
  /** The members. While they run, the first one is the leader at the time of the start. */
  readonly #members: ClusterMember[];

  private constructor(dir: string, system: System, content: Content, manifest: Manifest) {
    this.dir = dir;
    this.#system = system;
    this.#content = content;
    this.#manifest = manifest;
    const flags = [`--quota-backend-bytes=${Math.round((16 + 4 * content.sizeGB) * 1e9)}`, ...system.flags];
    const { ports } = manifest;
    this.#members = Array.from(
      { length: content.members },
      (_, i) =>
        new ClusterMember(`m${i}`, [ports[2 * i]!, ports[2 * i + 1]!], dir, {
          flags,
          scheme: "http",
          domain: undefined,
        }),
    );
  }

  /** Returns the store in `parent` that has this content, and fills it first if there is none. */
  static async open(parent: string, system: System, content: Content, generator: Generator): Promise<Store> {
    const dir = join(parent, `${system.format}-${content.sizeGB}gb-${content.values}-x${content.members}`);
    const path = join(dir, "store.json");
    if (existsSync(path)) return new Store(dir, system, content, JSON.parse(readFileSync(path, "utf8")) as Manifest);
    rmSync(dir, { recursive: true, force: true });
    mkdirSync(dir, { recursive: true });
    const manifest = { ports: await freePorts(2 * content.members), objects: 0 };
    const store = new Store(dir, system, content, manifest);
    const startMs = performance.now();
    await store.#fill(generator);
    writeFileSync(path, JSON.stringify(manifest));
    console.error(`filled ${dir} in ${((performance.now() - startMs) / 1000).toFixed(1)} s`);
    return store;
  }

  async #fill(generator: Generator): Promise<void> {
    const write = async (): Promise<void> => {
      const bytes = Math.round(this.#content.sizeGB * 1e9);
      const fill = { ...this.generatorFlags, address: this.leaderAddress, "bytes-max": bytes };
      this.#manifest.objects = Number(await generator.run("fill", fill, fillMsMax));
      // A linearizable read returns once the member has applied the whole fill.
      for (const each of this.#members) await this.#callUntilSuccess(each, "KV/Range");
      await this.stop();
    };
    await this.run(write, { flags: fillFlags });
    this.evict();
  }

  /** Shuts the members down. */
  async stop(): Promise<void> {
    await Promise.all(this.#members.map(({ member }) => member!.stop()));
  }

  /** The flags that tell the generator where the store is and what it holds. */
  get generatorFlags(): Record<string, string | number | boolean> {
    const { values } = this.#content;
    return {
      address: this.#members.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join(),
      objects: this.#manifest.objects,
      pods: values === "pods",
      "value-bytes": typeof values === "number" ? values : 0,
    };
  }

  get leaderAddress(): string {
    return `127.0.0.1:${this.#members[0]!.clientPort}`;
  }

  get pids(): number[] {
    return this.#members.map(({ member }) => member!.pid);
  }

  /** Size of the leader's database file. */
  get fileBytes(): number {
    return statSync(databasePath(this.#members[0]!)).size;
  }

  /**
   * Starts the members, calls `use` with the time until all of them served a linearizable read and a put, and then
   * kills them. `cgroups` has one group for each member.
   */
  async run<Result>(
    use: (startMs: number) => Promise<Result>,
    { flags = [], cgroups = [] }: { flags?: readonly string[]; cgroups?: readonly MemoryCgroup[] } = {},
  ): Promise<Result> {
    const { command } = this.#system;
    const launchMs = performance.now();
    const cluster = this.#members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    this.#members.forEach((each, i) => each.launch(cgroups[i]?.wrap(command) ?? command, cluster, "new", flags));
    try {
      for (const each of this.#members) await this.#callUntilSuccess(each, "KV/Range");
      await this.#callUntilSuccess(this.#members[0]!, "KV/Put");
      const startMs = performance.now() - launchMs;
      await this.#moveLeaderFirst();
      return await use(startMs).catch((error: unknown) => {
        this.checkRunning();
        throw error;
      });
    } finally {
      this.wasKilled = this.#members.some(({ member }) => !member!.hasExited);
      await Promise.all(this.#members.map(({ member }) => member!.kill()));
      for (const { dataDir, member } of this.#members) writeFileSync(`${dataDir}.log`, member!.log.join("\n"));
    }
  }

  /** Throws if a member has exited, for example because it exceeded its memory limit. */
  checkRunning(): void {
    for (const { name, member } of this.#members)
      if (member!.hasExited) throw new Error(`member ${name} exited after:\n${member!.log.slice(-5).join("\n")}`);
  }

  async #callUntilSuccess({ clientPort: port }: ClusterMember, path: string): Promise<void> {
    for (const endMs = performance.now() + operationMsMax; ; await delay(pollMs)) {
      try {
        await callMember({ host: "127.0.0.1", port }, path, { key: probeKey }, callMsMax);
        return;
      } catch (error) {
        this.checkRunning();
        if (performance.now() > endMs) throw error;
      }
    }
  }

  async #moveLeaderFirst(): Promise<void> {
    const { leader } = await this.call("Maintenance/Status");
    const ids = await Promise.all(this.#members.map((each) => each.id()));
    this.#members.unshift(...this.#members.splice(ids.indexOf(String(leader)), 1));
  }

  /** Calls a method of the leader. */
  call(path: string, request: JsonObject = {}): Promise<JsonObject> {
    return callMember({ host: "127.0.0.1", port: this.#members[0]!.clientPort }, path, request, operationMsMax);
  }

  /** Returns the leader's current revision, without waiting for writes in flight. */
  async revision(): Promise<number> {
    const { header } = await this.call("KV/Range", { key: probeKey, serializable: true });
    return Number((header as JsonObject)["revision"]);
  }

  /** Makes etcd-ts verify its database before it serves, as opposed to during the measurement that follows. */
  verifyAtStart(): void {
    if (this.#system.format === "etcd") return;
    for (const each of this.#members) writeFileSync(`${databasePath(each)}.unverified`, "");
  }

  /** Flushes the file system, and reads the databases into the page cache. */
  warm(): void {
    execFileSync("sync", ["--file-system", this.dir]);
    for (const each of this.#members)
      execFileSync("dd", [`if=${databasePath(each)}`, "of=/dev/null", "bs=1M", "status=none"]);
  }

  /** Flushes the file system, and removes the store's files from the page cache. The members must not be running. */
  evict(): void {
    execFileSync("sync", ["--file-system", this.dir]);
    for (const name of readdirSync(this.dir, { recursive: true, encoding: "utf8" })) {
      const path = join(this.dir, name);
      if (statSync(path).isFile()) execFileSync("dd", [`if=${path}`, "iflag=nocache", "count=0", "status=none"]);
    }
  }

  /** Returns the bytes that all processes have written to the store's block device, or NaN if it has none. */
  deviceBytesWritten(): number {
    const { dev } = statSync(this.dir, { bigint: true });
    const [major, minor] = [(dev >> 8n) & 0xfffn, (dev & 0xffn) | ((dev >> 12n) & 0xfff00n)];
    const path = `/sys/dev/block/${major}:${minor}/stat`;
    return existsSync(path) ? 512 * Number(readFileSync(path, "utf8").trim().split(/\s+/)[6]) : Number.NaN;
  }

  remove(): void {
    rmSync(this.dir, { recursive: true, force: true });
  }
}

const databasePath = ({ dataDir }: ClusterMember): string => join(dataDir, "member", "snap", "db");
