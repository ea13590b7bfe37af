/** Other members for tests: what they are asked is kept, and answered by the test. */
import type { Member } from "../../state/membership/index.js";
import type { PeerAnswer, PeerAnswerDone, PeerNetwork, PeerQuestion, PeerTopic } from "../../peer/index.js";

interface AskedQuestion {
  readonly of: Member;
  readonly question: PeerQuestion;
  readonly answer: (answer: PeerAnswer) => void;
}

export class AskedPeers implements Pick<PeerNetwork, "activeSince" | "ask"> {
  /** Those that have no answer yet. */
  readonly open: AskedQuestion[] = [];
  /** Since when others are connected. */
  readonly active = new Map<bigint, number>();
  readonly #asked: ((asked: AskedQuestion) => void) | undefined;

  /** `asked` answers at once; without it questions stay in `open`. */
  constructor(asked?: (asked: AskedQuestion) => void) {
    this.#asked = asked;
  }

  ask<T extends PeerTopic>(of: Member, question: PeerQuestion<T>, done: PeerAnswerDone<T>): void {
    // The test answers what was asked.
    const asked = { of, question: question as PeerQuestion, answer: done as (answer: PeerAnswer) => void };
    if (this.#asked === undefined) this.open.push(asked);
    else this.#asked(asked);
  }

  activeSince(id: bigint): number | null {
    return this.active.get(id) ?? null;
  }
}
