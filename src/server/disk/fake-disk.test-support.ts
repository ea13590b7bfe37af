/** A `DiskSpace` on a large volume whose free space and WAL the test controls. */
import assert from "node:assert/strict";
import type { WalRoom } from "../../platform/native/index.js";
import type { VolumesUsage } from "./data-volumes.js";
import { DiskSpace } from "./disk-space.js";

export class FakeDisk {
  readonly segmentBytes = 64 << 20;
  freeBytes: number;
  reservedBytes = 0;
  reusable: number[] = [];
  canReserve = true;
  heldBytes = 0;
  flushedIndex = 0;
  leaseTombstoneBytes = 0;
  walRoom: WalRoom = { pendingBytes: 0, currentBytes: 64 << 20, spareBytes: 64 << 20, releasableIndex: Infinity };
  readonly space: DiskSpace = new DiskSpace({ volumes: this, wal: this, progress: this, failed: assert.ifError });

  constructor(freeBytes: number) {
    this.freeBytes = freeBytes;
  }

  room(): WalRoom {
    return this.walRoom;
  }

  usage(): Promise<VolumesUsage> {
    const { freeBytes, reservedBytes } = this;
    return Promise.resolve({
      volumeBytes: 2 ** 40,
      freeBytes,
      reservedBytes,
      reusable: this.reusable,
      walFreeBytes: freeBytes,
      isOneVolume: true,
    });
  }

  reserve(bytes: number): Promise<boolean> {
    if (this.canReserve) [this.freeBytes, this.reservedBytes] = [this.freeBytes + this.reservedBytes - bytes, bytes];
    return Promise.resolve(true);
  }

  /** Leaves `bytes` in total, and polls. */
  leave(bytes: number): Promise<void> {
    [this.freeBytes, this.reservedBytes] = [bytes, 0];
    return this.space.poll();
  }
}
