/**
 * Limits the number of file descriptors that clients may use. As in etcd, some are reserved for the member's own files
 * and its peers, because failing to open the next WAL segment is fatal.
 * Thread: main.
 */
import { openFilesMax } from "../platform/metrics/index.js";

/** Number of descriptors reserved for everything other than clients. Same as in etcd. */
const descriptorsReserved = 150;

/** Thrown if the process's open file limit leaves no descriptors for clients. */
export class DescriptorLimitError extends Error {
  override readonly name = "DescriptorLimitError";
  readonly fields: Readonly<Record<string, unknown>>;

  constructor(limit: number) {
    super("file descriptor limit of etcd process is too low; please set higher");
    this.fields = { limit, "recommended-limit": descriptorsReserved };
  }
}

/**
 * Returns the number of descriptors available to clients, or Infinity if there is no known limit. Throws
 * DescriptorLimitError.
 */
export function clientDescriptorsMax(limit: number | undefined = openFilesMax()): number {
  if (limit === undefined) return Infinity;
  if (limit <= descriptorsReserved) throw new DescriptorLimitError(limit);
  return limit - descriptorsReserved;
}
