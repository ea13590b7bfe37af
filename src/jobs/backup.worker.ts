/** The pool's work on backups. It holds no part of the store: when it dies, another goes on from what is stored. */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { MessagePort } from "node:worker_threads";
import {
  BackupError,
  BackupJob,
  historyIdBytes,
  IsolatedStore,
  type BackupSource,
  type EntriesPart,
  type Point,
  type Segment,
  type SnapshotStream,
} from "../backup/index.js";
import type { BackupQuestion, FromBackup, ToBackup } from "./backup-messages.js";
import type { BackupTask } from "./job-pool.js";
import { enterJobThread, Niceness } from "./job-thread.js";

enterJobThread(Niceness.Long);

/** After a stop the last entries have so long to be stored. */
const stopMsMax = 2000;

interface Waiting {
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: Error) => void;
}

/** The member, on the other side of the port. */
class Member implements BackupSource {
  readonly #port: MessagePort;
  readonly #waiting = new Map<number, Waiting>();
  #id = 0;

  constructor(port: MessagePort) {
    this.#port = port;
  }

  entries(index: number): Promise<EntriesPart | null> {
    return this.#ask({ type: "entries", index });
  }

  lineage(): Promise<readonly Segment[]> {
    return this.#ask({ type: "lineage" });
  }

  async snapshot(): Promise<SnapshotStream> {
    return { ...(await this.#ask<Point>({ type: "snapshot" })), pieces: this.#pieces() };
  }

  async *#pieces(): AsyncGenerator<Uint8Array, void> {
    let piece: Uint8Array | null = null;
    try {
      while ((piece = await this.#ask<Uint8Array | null>({ type: "piece" })) !== null) yield piece;
    } finally {
      if (piece !== null) void this.#ask({ type: "drop" });
    }
  }

  /** What comes back is what `BackupQuestion` says. */
  #ask<T>(question: BackupQuestion): Promise<T> {
    const id = this.#id++;
    this.#port.postMessage({ type: "question", id, question } satisfies FromBackup);
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, { resolve: resolve as Waiting["resolve"], reject });
    });
  }

  answered(answer: Exclude<ToBackup, { type: "stop" }>): void {
    const waiting = this.#waiting.get(answer.id)!;
    this.#waiting.delete(answer.id);
    if (answer.type === "answer") waiting.resolve(answer.value);
    else waiting.reject(new BackupError(answer.error));
  }
}

/** Backs up until main says "stop"; called by the pool. */
export async function work({ init, port }: BackupTask): Promise<void> {
  const { place, environment, member: writer, cluster, intervalMs, retentionMs } = init;
  const member = new Member(port);
  const store = new IsolatedStore(place, { ...init.destination, environment, writer });
  const post = (message: FromBackup): void => port.postMessage(message);
  const job = new BackupJob({
    store,
    source: member,
    cluster,
    intervalMs,
    retentionMs,
    onState: (state) => post({ type: "state", state }),
    onDamage: (damage) => post({ type: "damage", damage }),
    onSnapshotChecked: init.checksSnapshot ? () => post({ type: "checked" }) : undefined,
    randomId: () => randomBytes(historyIdBytes).toString("hex"),
    wallMs: () => Date.now(),
    monotonicMs: () => performance.now(),
    sleep: (milliseconds) => sleep(milliseconds),
  });
  const late = new Promise<void>((resolve) => {
    port.on("message", (message: ToBackup) => {
      if (message.type !== "stop") return member.answered(message);
      job.stop();
      setTimeout(resolve, stopMsMax).unref();
    });
  });
  await Promise.race([job.run(), late]);
  port.close();
  // The member starts no other job until this one returns, so there is never more than one store process.
  await store.close();
}
