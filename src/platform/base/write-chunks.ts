/** Writes a large file while its bytes are still to come. */
import type { FileHandle } from "node:fs/promises";

/** Bytes of a write: a busy machine takes its time for each, however small. */
const writeBytes = 1 << 20;
/** Bytes between two flushes, so that the last one is no longer than others. */
const flushBytes = 64 << 20;

/**
 * Appends the pieces, which stay as they are; null: the next one is not ready. Some are written, and those before are
 * flushed, on other threads while the next are made. Resolves with their length; a last flush is the caller's.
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

/** What follows the first `bytes` bytes. */
function dropLeadingBytes(buffers: readonly Uint8Array[], bytes: number): Uint8Array[] {
  const left = [];
  for (const buffer of buffers) {
    if (buffer.length > bytes) left.push(buffer.subarray(bytes));
    bytes = Math.max(0, bytes - buffer.length);
  }
  return left;
}

/** A failure is thrown where the promise is awaited, which may be some time after it has happened. */
function markHandled(step: Promise<void>): Promise<void> {
  step.catch(() => {});
  return step;
}
