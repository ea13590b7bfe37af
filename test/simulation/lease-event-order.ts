/** Checks that the apply thread reports each change to a lease to the main thread before it sends any response. */
import { ApplyMessageKind } from "../../src/apply/index.js";
import { Bucket, type MemoryBackend } from "../../src/storage/backend/index.js";
import type { SimulatedMember } from "./member.js";

export class LeaseEventOrder {
  readonly #member: SimulatedMember;
  #hasUnreportedChange = false;

  constructor(member: SimulatedMember) {
    this.#member = member;
  }

  /** Instruments `backend` to note the changes to its leases. */
  observe(backend: MemoryBackend): void {
    const { put, delete: remove } = backend;
    backend.put = (bucket, key, value) => {
      this.#hasUnreportedChange ||= bucket === Bucket.Lease;
      put.call(backend, bucket, key, value);
    };
    backend.delete = (bucket, key) => {
      this.#hasUnreportedChange ||= bucket === Bucket.Lease;
      remove.call(backend, bucket, key);
    };
  }

  sentToMain(message: Uint8Array): void {
    if (message[0] === ApplyMessageKind.Leases) this.#hasUnreportedChange = false;
  }

  responding(): void {
    const { world, name } = this.#member;
    if (this.#hasUnreportedChange) world.fail("lease events precede responses", `${name} responds first`);
  }
}
