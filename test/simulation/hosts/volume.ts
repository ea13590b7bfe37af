/** A simulated data directory, which the operator can empty, copy, or attach to another host. */
import { fail } from "node:assert/strict";
import type { MemberIdentity } from "../../../src/server/index.js";
import { MemoryBackend } from "../../../src/storage/backend/index.js";
import { snapshotIndexOf } from "../../../src/storage/snap/index.js";
import { LogDisk } from "../log-disk.js";

export interface EntryId {
  readonly index: number;
  readonly term: number;
}

/** One cluster as the operator sees it. Two of them can have the same cluster ID and member IDs. */
export class Installation {
  /** The entries that any member has applied, as "term data" by index. */
  readonly applied = new Map<number, string>();
  /** The entries in which each member has published its attributes. */
  readonly publications = new Map<bigint, EntryId[]>();
  /** The members that the operator has removed, or whose data is gone. */
  readonly dismissed = new Set<bigint>();
}

export class Volume {
  /** Null while the directory holds no member. */
  owner: (MemberIdentity & { readonly installation: Installation }) | null = null;
  disk = new LogDisk();
  readonly snapshots = new Map<number, MemoryBackend>();
  backend = new MemoryBackend({
    flushAtOnce: false,
    openSnapshot: (file) => this.snapshots.get(snapshotIndexOf(file)) ?? fail(`no snapshot ${file}`),
  });
  files = new Map<string, Buffer>();
  /** The marker files. `forcedAt` holds the peer URL at which --force-new-cluster was applied. */
  marks = { forcedAt: "", isLost: false, isRemoved: false, isRejoining: false };
  /** The processes to which the member in this directory must not respond, because they know that its ID has run. */
  isImpostorTo: (peer: Volume) => boolean = () => false;

  /** The process that uses this volume must have stopped. */
  copy(): Volume {
    const parts = { disk: this.disk.copy(), backend: this.backend.crashed(), files: new Map(this.files) };
    return Object.assign(new Volume(), parts, { owner: this.owner, marks: { ...this.marks } });
  }

  /** Returns whether the WAL holds an entry in which member `id` has published its attributes. */
  hasHeardOf(id: bigint): boolean {
    const entries = this.owner?.installation.publications.get(id) ?? [];
    return entries.some(({ index, term }) => this.disk.holds(index, term));
  }
}
