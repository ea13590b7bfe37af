/** Executes the requests of an `IsolatedStore` on the actual store. Runs in the store process. */
import { PassThrough } from "node:stream";
import { BackupError } from "./backup-error.js";
import type { BackupStore } from "./backup-store.js";
import type { StoreRequest } from "./store-messages.js";

/** Adapts chunks that arrive in requests to `BackupStore.write`, which pulls them. */
class Upload {
  readonly #chunks = new PassThrough({ objectMode: true, highWaterMark: 1 });
  readonly #written: Promise<void>;
  #hasFailed = false;
  #wake: () => void = () => {};

  constructor(store: BackupStore, name: string) {
    // The store receives the stream's error through its iterator.
    this.#chunks.on("error", () => {});
    this.#written = store.write(name, this.#chunks);
    this.#written.catch(() => {
      this.#hasFailed = true;
      this.#wake();
    });
  }

  /** Resolves when the store is ready for another chunk. */
  async append(chunk: Uint8Array): Promise<void> {
    if (!this.#hasFailed)
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        this.#chunks.write(chunk, () => resolve());
      });
    if (this.#hasFailed) await this.#written;
  }

  complete(): Promise<void> {
    this.#chunks.end();
    return this.#written;
  }

  async cancel(): Promise<void> {
    this.#chunks.destroy(new BackupError("the upload was canceled"));
    await this.#written.catch(() => {});
  }
}

export class StoreService {
  readonly #store: BackupStore;
  readonly #downloads = new Map<number, AsyncIterator<Uint8Array>>();
  readonly #uploads = new Map<number, Upload>();

  constructor(store: BackupStore) {
    this.#store = store;
  }

  handle(request: StoreRequest): Promise<unknown> {
    switch (request.type) {
      case "list":
        return this.#store.list();
      case "remove":
        return this.#store.remove(request.name);
      case "read":
        return this.#read(request.stream, request.name);
      case "write":
        return this.#write(request.stream, request.name, request.chunk);
      case "cancel":
        return this.#cancel(request.stream);
    }
  }

  async #read(stream: number, name: string): Promise<Uint8Array | null> {
    const download = this.#downloads.get(stream) ?? this.#store.read(name)[Symbol.asyncIterator]();
    this.#downloads.delete(stream);
    const next = await download.next();
    if (next.done === true) return null;
    this.#downloads.set(stream, download);
    return next.value;
  }

  async #write(stream: number, name: string, chunk: Uint8Array | null): Promise<void> {
    const upload = this.#uploads.get(stream) ?? new Upload(this.#store, name);
    this.#uploads.delete(stream);
    if (chunk === null) return upload.complete();
    await upload.append(chunk);
    this.#uploads.set(stream, upload);
  }

  async #cancel(stream: number): Promise<void> {
    const [download, upload] = [this.#downloads.get(stream), this.#uploads.get(stream)];
    this.#downloads.delete(stream);
    this.#uploads.delete(stream);
    await download?.return?.();
    await upload?.cancel();
  }
}
