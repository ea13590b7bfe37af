/**
 * Distinguishes a job that could not start from one that died. Either the job's thread begins the job, or the main
 * thread abandons it, but never both.
 */

const State = { Waiting: 0, Begun: 1, Abandoned: 2 } as const;

export type StartFlag = Int32Array<SharedArrayBuffer>;

export const createStartFlag = (): StartFlag => new Int32Array(new SharedArrayBuffer(4));

/** Called on the job's thread before it opens any file. Throws if the job has been abandoned. */
export function beginJob(flag: StartFlag): void {
  if (Atomics.compareExchange(flag, 0, State.Waiting, State.Begun) === State.Abandoned)
    throw new Error("the job was abandoned");
}

/** Prevents the job from beginning. Returns false if it has already begun. */
export function abandonJob(flag: StartFlag): boolean {
  return Atomics.compareExchange(flag, 0, State.Waiting, State.Abandoned) !== State.Begun;
}
