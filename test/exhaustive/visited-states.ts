/**
 * The set of states that a search has visited. It keeps a 63-bit hash of each. Among ten million states, the
 * probability that any is skipped because of a collision is below 10⁻⁵.
 */
import type { ClusterState } from "./cluster.js";

/** The finalizer of MurmurHash3. */
function mix(value: number): number {
  const a = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  const b = Math.imul(a ^ (a >>> 13), 0xc2b2ae35);
  return b ^ (b >>> 16);
}

function hash({ members, network, history }: ClusterState, usedEvents: number, seed: number): number {
  let sum = mix(mix(seed ^ usedEvents) ^ history.id);
  for (const { id } of members) sum = mix(sum ^ id);
  // Addition makes the order of the messages irrelevant.
  for (const { id } of network) sum = (sum + mix(mix(id) ^ seed)) | 0;
  return sum;
}

export class VisitedStates {
  /** An open-addressing table with two words per slot. The second word of a used slot is odd. */
  #words = new Int32Array(1 << 16);
  size = 0;

  /** Adds a state, together with the bit set of the events that led to it. Returns false if it was already present. */
  add(state: ClusterState, usedEvents: number): boolean {
    if (!this.#insert(hash(state, usedEvents, 0x243f6a88), hash(state, usedEvents, 0x13198a2e) | 1)) return false;
    if (4 * ++this.size > this.#words.length) this.#grow();
    return true;
  }

  #insert(low: number, high: number): boolean {
    const words = this.#words;
    const mask = words.length - 1;
    let at = (low << 1) & mask;
    for (; words[at + 1] !== 0; at = (at + 2) & mask) if (words[at] === low && words[at + 1] === high) return false;
    words[at] = low;
    words[at + 1] = high;
    return true;
  }

  #grow(): void {
    const old = this.#words;
    this.#words = new Int32Array(2 * old.length);
    for (let at = 0; at < old.length; at += 2) if (old[at + 1] !== 0) this.#insert(old[at]!, old[at + 1]!);
  }
}
