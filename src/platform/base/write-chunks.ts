/** Streams chunks into a large file, overlapping writes and syncs with the production of further chunks. */
import type { FileHandle } from "node:fs/promises";

/** Minimum size of a write. On a busy machine every write has a fixed latency, however small it is. */
const writeBytes = 1 << 20;
/** Number of bytes between fdatasync calls, so that the final sync takes no longer than the others. */
const flushBytes = 64 << 20;

/**
 * Appends `chunks` to the file and resolves to their total length. Writes and syncs run on other threads while the next
 * chunks are produced, so a chunk must not be modified after it is yielded. A null chunk means that the next one is not
 * ready yet. The caller must perform the final sync.
 */
export async function writeChunks(
  file: FileHandle,
  chunks: Iterable<Uint8Array | null> | AsyncIterable<Uint8Array>,
  onProgress: (bytes: number) => void = () => {},
): Promise<number> {
  let written: Promise<void> = Promise.resolve();
  let flushed: Promise<void> = Promise.resolve();
  let pending: Uint8Array[] = [];
  let [bytes, writtenAt, flushedAt] = [0, 0, 0];
  const writePending = async (): Promise<void> => {
    await written;
    written = markHandled(writeAll(file, pending));
    pending = [];
    writtenAt = bytes;
    onProgress(bytes);
  };
  try {
    for await (const chunk of chunks) {
      if (chunk === null) continue;
      pending.push(chunk);
      bytes += chunk.length;
      if (bytes - writtenAt < writeBytes) continue;
      await writePending();
      if (bytes - flushedAt < flushBytes) continue;
      flushedAt = bytes;
      await flushed;
      flushed = markHandled(file.datasync());
    }
    if (pending.length > 0) await writePending();
    await Promise.all([written, flushed]);
    return bytes;
  } finally {
    await Promise.allSettled([written, flushed]);
  }
}

async function writeAll(file: FileHandle, buffers: readonly Uint8Array[]): Promise<void> {
  for (let left = buffers; left.length > 0;) {
    const { bytesWritten } = await file.writev(left);
    left = dropLeadingBytes(left, bytesWritten);
  }
}

/** Returns what remains of `buffers` after the first `bytes` bytes. */
function dropLeadingBytes(buffers: readonly Uint8Array[], bytes: number): Uint8Array[] {
  const left = [];
  for (const buffer of buffers) {
    if (buffer.length > bytes) left.push(buffer.subarray(bytes));
    bytes = Math.max(0, bytes - buffer.length);
  }
  return left;
}

/** Prevents an unhandled rejection, because the promise may be awaited some time after it fails. */
function markHandled(step: Promise<void>): Promise<void> {
  step.catch(() => {});
  return step;
}
