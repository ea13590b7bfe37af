/**
 * The connection over which a process sends a snapshot to a peer, or downloads one. The real `TransferTimeouts` decides
 * how long it may be idle. Every exit of the peer counts as a reset of its host, which leaves the connection open.
 */
import { TransferTimeouts } from "../../src/peer/index.js";
import type { SimulatedMember } from "./member.js";
import type { MemberProcess } from "./process.js";

const probeIntervalMs = 1000;

/** Returns the function that ends the transfer. `done` receives the first result, or null after a timeout. */
export function startTransfer<T>(
  { member, main, clock }: MemberProcess,
  peer: SimulatedMember | undefined,
  done: (result: T | null) => void,
): (result: T | null) => void {
  const { network, faultCounts } = member.world;
  const connectedSince = network.connectedSince(member, peer);
  const peerProcess = peer?.process;
  const timeouts = new TransferTimeouts(member.config.raftReadTimeout);
  let isOver = false;
  const end = (result: T | null): void => {
    if (isOver) return;
    isOver = true;
    timer.close();
    stopProbing();
    done(result);
  };
  const timer = clock.createTimer(() => {
    faultCounts.note("transfer timed out");
    end(null);
  });
  const stopProbing = clock.every(probeIntervalMs, () => {
    const responds = peerProcess?.main.alive === true && !peerProcess.main.isPaused;
    if (!responds || network.connectedSince(member, peer) !== connectedSince) timeouts.peerMayHaveReset();
  });
  timeouts.progressed({ setTimeout: (idleMs) => timer.start(idleMs) });
  return (result) => main.run(0, () => end(result));
}
