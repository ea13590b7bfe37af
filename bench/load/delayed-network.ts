/** A network with a fixed round-trip time between members: a relay process in front of each member's peer port. */
import { Member } from "../../test/support/index.js";
import { buildPrograms } from "./programs.js";

export class DelayedNetwork {
  readonly #program = buildPrograms(["delay_relay"])[0]!;
  readonly #oneWayUs: number;
  readonly #relays: Member[] = [];

  constructor(roundTripMs: number) {
    this.#oneWayUs = Math.round(roundTripMs * 500);
  }

  get pids(): readonly number[] {
    return this.#relays.map(({ pid }) => pid);
  }

  /** Accepts connections at the peer URL and forwards them to the port on which the member listens. */
  async listen(url: string, port: number): Promise<void> {
    const options = { command: [this.#program], dataDir: "", clientPort: 0, peerPort: 0 };
    const relay = Member.launchBare(options, [new URL(url).port, String(port), String(this.#oneWayUs)]);
    this.#relays.push(relay);
    await relay.waitForLog("listening");
  }

  close(): void {
    for (const relay of this.#relays) relay.signal("SIGKILL");
  }
}
