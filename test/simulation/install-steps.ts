/** Checks when a snapshot installation starts, and adds a delay and a crash point to each of its steps. */
import { MemoryBackend } from "../../src/storage/backend/index.js";
import { snapshotIndexOf } from "../../src/storage/snap/index.js";
import type { FaultPoint } from "./simulated-wal.js";
import type { SimulatedMember } from "./member.js";
import type { Thread } from "./timeline.js";

/**
 * Possible durations of a step, as multiples of the WAL sync time. The short ones let a step finish before the snapshot
 * mark is durable, if the code allows that.
 */
const stepSyncs = [0.1, 1, 20] as const;

/** Wraps the backend's install methods. `applier` is the thread that installs the snapshot. */
export function observeInstall(member: SimulatedMember, backend: MemoryBackend, applier: Thread): void {
  const { prototype } = MemoryBackend;
  const { diskRandom } = member.world;
  const step = (point: FaultPoint): Promise<void> =>
    new Promise((resolve) => {
      member.faultPoint(point);
      // If the member crashed at this point, its thread is dead and the promise never resolves.
      applier.run(member.behavior.syncMs * diskRandom.pick(stepSyncs), resolve);
    });
  backend.beginInstall = async (file) => {
    const snapshot = member.snapshots.get(snapshotIndexOf(file));
    if (snapshot !== undefined && !member.disk.holds(snapshot.consistentIndex, snapshot.term))
      member.world.fail("install after durable", `${member.name} installs ${file} before its WAL record is durable`);
    await step("beforeBuild");
    const fresh = await prototype.beginInstall.call(backend, file);
    await step("afterBuild");
    return fresh;
  };
  backend.finishInstall = async (fresh, adopt) => {
    await step("beforeReplace");
    await prototype.finishInstall.call(backend, fresh, adopt);
    member.storeCorruption = null;
    member.world.installs++;
    await step("afterReplace");
  };
}
