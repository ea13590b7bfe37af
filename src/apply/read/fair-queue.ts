/** A queue of calls in which client connections take turns, however many calls each of them has. */

export interface QueuedCall {
  readonly callId: number;
  readonly connectionId: number;
}

/** Returns the index of the call to serve among those of one connection, or −1 to skip that connection. */
type Choice<T> = (calls: readonly T[]) => number;

export class FairQueue<T extends QueuedCall> {
  length = 0;
  /** The calls of each connection that has any, in the order of the connections' turns. */
  readonly #calls = new Map<number, T[]>();
  #lastServed = 0;

  push(call: T): void {
    const calls = this.#calls.get(call.connectionId);
    if (calls === undefined) this.#calls.set(call.connectionId, [call]);
    else calls.push(call);
    this.length++;
  }

  hasConnection(connectionId: number): boolean {
    return this.#calls.has(connectionId);
  }

  canTake(choose: Choice<T>): boolean {
    if (this.length > 0) for (const calls of this.#calls.values()) if (choose(calls) !== -1) return true;
    return false;
  }

  /** Removes and returns a call of the connection whose turn it is. */
  take(choose: Choice<T> = firstCall): T | undefined {
    if (this.length === 0) return undefined;
    // The connection moves to the end only now, so that one that has arrived since its turn precedes it.
    const served = this.#calls.get(this.#lastServed);
    if (this.#calls.delete(this.#lastServed)) this.#calls.set(this.#lastServed, served!);
    const call = this.#removeChosen(choose);
    if (call !== undefined) this.#lastServed = call.connectionId;
    return call;
  }

  *[Symbol.iterator](): Iterator<T> {
    for (const calls of this.#calls.values()) yield* calls;
  }

  remove(callId: number): T | undefined {
    return this.#removeChosen((calls) => calls.findIndex((call) => call.callId === callId));
  }

  #removeChosen(choose: Choice<T>): T | undefined {
    for (const [connectionId, calls] of this.#calls) {
      const at = choose(calls);
      if (at === -1) continue;
      if (calls.length === 1) this.#calls.delete(connectionId);
      this.length--;
      return calls.splice(at, 1)[0];
    }
    return undefined;
  }
}

const firstCall = (): number => 0;
