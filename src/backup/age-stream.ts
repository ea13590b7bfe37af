/** Streaming encryption in the age format (https://age-encryption.org/v1), which authenticates every 64 KiB chunk and the end. */
import type { BackupKey } from "./key-file.js";
import { BackupKeyError, CorruptFileError } from "./store-errors.js";

/** Every age file starts with this line. */
const signature = Buffer.from("age-encryption.org/v1\n");

/** Encrypts to every key, so that any one of them decrypts the result. */
export async function* encrypt(
  chunks: AsyncIterable<Uint8Array>,
  keys: readonly BackupKey[],
): AsyncGenerator<Uint8Array, void> {
  const { Encrypter } = await import("age-encryption");
  const encrypter = new Encrypter();
  for (const { recipient } of keys) encrypter.addRecipient(recipient);
  const source = chunks[Symbol.asyncIterator]();
  try {
    yield* await encrypter.encrypt(webStreamOf(source));
  } finally {
    await source.return?.();
  }
}

interface DecryptOptions {
  /** The file's name, for error messages. */
  readonly name: string;
  readonly keys: readonly BackupKey[];
}

/**
 * Returns the plaintext of a file, which may or may not be encrypted. Throws BackupKeyError if no key fits, and
 * CorruptFileError if the file is truncated or modified. Errors of the source pass through unchanged.
 */
export async function* plaintextOf(
  chunks: AsyncIterable<Uint8Array>,
  options: DecryptOptions,
): AsyncGenerator<Uint8Array, void> {
  const source = new PeekableSource(chunks);
  try {
    if (signature.equals(await source.peek(signature.length))) yield* decrypt(source, options);
    else for (let next = await source.next(); next.done !== true; next = await source.next()) yield next.value;
  } finally {
    await source.close();
  }
}

async function* decrypt(source: PeekableSource, { name, keys }: DecryptOptions): AsyncGenerator<Uint8Array, void> {
  if (keys.length === 0)
    throw new BackupKeyError(`${name} is encrypted: pass its key with --backup-encryption-key-file`);
  const { Decrypter } = await import("age-encryption");
  const decrypter = new Decrypter();
  for (const { identity } of keys) decrypter.addIdentity(identity);
  try {
    yield* await decrypter.decrypt(webStreamOf(source));
  } catch (error) {
    if (source.hasFailed) throw error;
    const { message } = error as Error;
    // The library has no error classes.
    if (message.startsWith("no identity matched"))
      throw new BackupKeyError(`${name} is encrypted with a key that is not in --backup-encryption-key-file`);
    throw new CorruptFileError(`${name} is corrupt: decryption failed: ${message}`);
  }
}

/**
 * Wraps an iterator in a web stream that pulls chunks on demand. Canceling the stream does not close the iterator; the
 * caller must do that.
 */
function webStreamOf(chunks: Pick<AsyncIterator<Uint8Array>, "next">): ReadableStream<Uint8Array> {
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    const next = await chunks.next();
    if (next.done === true) controller.close();
    else controller.enqueue(next.value);
  };
  return new ReadableStream({ pull }, { highWaterMark: 0 });
}

class PeekableSource {
  /** Whether the underlying iterator has thrown. */
  hasFailed = false;
  readonly #iterator: AsyncIterator<Uint8Array>;
  readonly #peeked: Uint8Array[] = [];

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#iterator = chunks[Symbol.asyncIterator]();
  }

  /** Returns up to `length` leading bytes without consuming them. */
  async peek(length: number): Promise<Uint8Array> {
    let available = 0;
    while (available < length) {
      const next = await this.#iterator.next();
      if (next.done === true) break;
      this.#peeked.push(next.value);
      available += next.value.length;
    }
    return Buffer.concat(this.#peeked, Math.min(length, available));
  }

  async next(): Promise<IteratorResult<Uint8Array>> {
    const value = this.#peeked.shift();
    if (value !== undefined) return { value };
    try {
      return await this.#iterator.next();
    } catch (error) {
      this.hasFailed = true;
      throw error;
    }
  }

  async close(): Promise<void> {
    await this.#iterator.return?.();
  }
}
