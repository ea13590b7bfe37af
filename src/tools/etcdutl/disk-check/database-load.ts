/**
 * Writes to a real database as a busy member does, with the default commit interval. Old records are deleted, as by a
 * compaction, so that the file stays small however long the check runs.
 */
import { randomFillSync } from "node:crypto";
import { LmdbBackend, lmdbBackendDefaults } from "../../../storage/backend/index.js";
import { latencyOf, type Latency } from "./latency.js";
import type { Supervisor } from "./messages.js";

const tickMs = 10;
/** Together with `tickMs`, this gives 10,000 records per second. */
const recordsPerTick = 100;
/** The size of a record with a short key and a 256-byte value. */
const recordBytes = 300;
const retainedRecords = 10_000;
/** Maximum number of unflushed records. On a slow disk, the load waits at this limit. */
const backlogRecordsMax = 10_000;
/** Upper bound of the file's size: the retained records, the backlog, and the pages that commits copy. */
export const databaseBytesMax = 32 << 20;

export class DatabaseLoad {
  readonly #backend: LmdbBackend;
  readonly #supervisor: Supervisor;
  readonly #commitsMs: number[] = [];
  #timer: NodeJS.Timeout | undefined;
  /** The newest revision, and the newest one that was deleted. A record's revision is also its entry's index. */
  #revision = 0;
  #deletedRevision = 0;

  /** Creates the database. */
  constructor(dbPath: string, supervisor: Supervisor) {
    this.#supervisor = supervisor;
    supervisor.activity("data", "creating the database");
    this.#backend = LmdbBackend.open({
      ...lmdbBackendDefaults,
      dbPath,
      onFatal: (error) => supervisor.fail(new Error(`${dbPath}: ${error.message}`)),
      onCommit: ({ seconds }) => {
        this.#commitsMs.push(1000 * seconds);
        supervisor.activity("data", "committing to the database");
      },
    });
    supervisor.activity("data", null);
  }

  start(): void {
    this.#supervisor.activity("data", "committing to the database");
    this.#tick();
    this.#timer = setInterval(() => this.#tick(), tickMs);
  }

  /** Stops writing, waits for the last commit, and returns the latency of all commits. */
  async stop(): Promise<Latency> {
    clearInterval(this.#timer);
    await this.#backend.flush();
    return latencyOf(this.#commitsMs);
  }

  #tick(): void {
    const backend = this.#backend;
    if (this.#revision - backend.flushedIndex >= backlogRecordsMax) return;
    while (this.#deletedRevision < backend.flushedIndex - retainedRecords) {
      backend.deleteRecord(++this.#deletedRevision, 0, false);
    }
    for (let i = 0; i < recordsPerTick; i++) {
      const start = backend.beginRecord(++this.#revision, 0, false, recordBytes);
      randomFillSync(backend.recordBlock, start, recordBytes);
      // As in a real record, the first byte is the tag of the key field, which marks it as uncompressed.
      backend.recordBlock[start] = 0x0a;
      backend.endRecord(start + recordBytes);
      backend.endEntry(this.#revision, 1);
    }
  }
}
