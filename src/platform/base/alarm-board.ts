/**
 * The set of active alarms, in memory shared between threads. The apply thread updates it before it responds to the
 * call that changed the alarms, so a client that checks the member's health after that response sees the change.
 *
 * Only one thread writes. Alarms are etcdserverpb.AlarmType numbers, and those above 30 cannot be represented.
 */
const typeMax = 30;

export class AlarmBoard {
  /** The shared memory, from which another thread can construct its own `AlarmBoard`. */
  readonly memory: SharedArrayBuffer;
  readonly #bits: Int32Array;

  constructor(memory = new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)) {
    this.memory = memory;
    this.#bits = new Int32Array(memory);
  }

  /** Returns whether the board can represent this alarm type. */
  static holds(alarm: number): boolean {
    return alarm >= 0 && alarm <= typeMax;
  }

  /** Replaces the set of active alarms. */
  write(alarms: Iterable<number>): void {
    let bits = 0;
    for (const alarm of alarms) if (AlarmBoard.holds(alarm)) bits |= 1 << alarm;
    Atomics.store(this.#bits, 0, bits);
  }

  /** Returns the active alarms in ascending order, without duplicates. */
  read(): number[] {
    const bits = Atomics.load(this.#bits, 0);
    const alarms: number[] = [];
    for (let alarm = 0; alarm <= typeMax; alarm++) if ((bits & (1 << alarm)) !== 0) alarms.push(alarm);
    return alarms;
  }
}
