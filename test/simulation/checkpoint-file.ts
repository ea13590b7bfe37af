/** Simulates the file of a member's key index checkpoint. */
import { copyOf } from "../../src/platform/base/index.js";
import type { CheckpointFile, CheckpointSource, UnfinishedCheckpoint } from "../../src/storage/mvcc/index.js";
import type { SimulatedMember } from "./member.js";

export class SimulatedCheckpointFile implements CheckpointFile {
  readonly #member: SimulatedMember;
  #bytes: Uint8Array | null = null;
  /** The contents before the last rename or removal. Neither is synced, so a power loss can bring them back. */
  #previous: Uint8Array | null = null;

  constructor(member: SimulatedMember) {
    this.#member = member;
  }

  hasSpaceFor(): Promise<boolean> {
    return Promise.resolve(!this.#member.world.diskRandom.oneIn(20));
  }

  async create(): Promise<UnfinishedCheckpoint> {
    const member = this.#member;
    const { applier } = member.process!;
    const { diskRandom } = member.world;
    // Some checkpoints take long enough to overlap with writes, compactions and snapshots.
    const meanMs = diskRandom.pick([0.1, 5, 40]);
    const diskCall = (): Promise<void> => {
      member.faultPoint("duringCheckpoint");
      return new Promise((resolve) => applier.run(diskRandom.around(meanMs), resolve));
    };
    const parts: Uint8Array[] = [];
    await diskCall();
    return {
      append: (bytes) => diskCall().then(() => void parts.push(copyOf(bytes))),
      sync: diskCall,
      abandon: diskCall,
      finish: async (head) => {
        await diskCall();
        const bytes = Buffer.concat(parts);
        bytes.set(head);
        this.#replace(bytes);
        applier.run(0, () => member.faultPoint("afterCheckpoint"));
      },
    };
  }

  open(): CheckpointSource | null {
    const bytes = this.#bytes;
    if (bytes === null) return null;
    let at = 0;
    const read = (into: Uint8Array): number => {
      const part = bytes.subarray(at, at + into.length);
      into.set(part);
      at += part.length;
      return part.length;
    };
    return { size: () => bytes.length, read, close: () => {} };
  }

  remove(): void {
    this.#replace(null);
  }

  #replace(bytes: Uint8Array | null): void {
    this.#previous = this.#bytes;
    this.#bytes = bytes;
  }

  /** Simulates a power loss, which may undo the last change or leave zeros in place of the end of the file. */
  crash(): void {
    if (this.#bytes === this.#previous) return;
    const { diskRandom, faultCounts } = this.#member.world;
    if (diskRandom.oneIn(6)) {
      this.#bytes = this.#previous;
      faultCounts.note("checkpoint lost");
    } else if (this.#bytes !== null && diskRandom.oneIn(5)) {
      this.#bytes.fill(0, diskRandom.below(this.#bytes.length));
      faultCounts.note("checkpoint torn");
    }
    this.#previous = this.#bytes;
  }
}
