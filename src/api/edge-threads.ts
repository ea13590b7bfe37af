/**
 * Chooses the number of edge threads.
 * Thread: main.
 */
import { usableCores } from "../platform/native/index.js";

/** A call ID has four bits for the thread's number. */
const threadsMax = 16;
/** Descriptors that a further edge thread and its handshake thread need: pollers, wakers, and a first HTTP socket. */
const descriptorsPerThread = 7;
/** Number of client descriptors for which one thread is allowed. */
const clientsPerThread = 256;

/** Returns the number of threads, and how many of the clients' `descriptors` they leave. */
export function edgeThreads(
  descriptors: number,
  cores = usableCores(),
): { readonly threads: number; readonly descriptorsMax: number } {
  // The other half of the cores is for the threads that produce the responses.
  const threads = Math.max(1, Math.floor(Math.min(threadsMax, cores / 2, descriptors / clientsPerThread)));
  return { threads, descriptorsMax: descriptors - (threads - 1) * descriptorsPerThread };
}
