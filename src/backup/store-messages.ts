/** Messages between an `IsolatedStore` and its child process. Each request gets exactly one response. */
import { BackupError } from "./backup-error.js";
import type { StoreOptions } from "./backup-store.js";
import { BackupKeyError, CorruptFileError, StoreTimeoutError } from "./store-errors.js";

/** `stream` identifies a file that is being read or written. The first request that names it opens the file. */
export type StoreRequest =
  | { readonly type: "list" }
  | { readonly type: "remove"; readonly name: string }
  /** Returns the next chunk, or null at the end of the file. */
  | { readonly type: "read"; readonly stream: number; readonly name: string }
  /** Appends a chunk. Null completes the file. */
  | { readonly type: "write"; readonly stream: number; readonly name: string; readonly chunk: Uint8Array | null }
  /** Closes a stream before its end. An incomplete file is discarded. */
  | { readonly type: "cancel"; readonly stream: number };

export type ToStoreProcess =
  /** Always the first message. */
  | { readonly type: "open"; readonly location: string; readonly options: StoreOptions }
  | { readonly type: "request"; readonly id: number; readonly request: StoreRequest };

const errorClasses = {
  key: BackupKeyError,
  timeout: StoreTimeoutError,
  corrupt: CorruptFileError,
  other: BackupError,
} as const;

/** The properties of an error that callers inspect. */
interface StoreFailure {
  readonly kind: keyof typeof errorClasses;
  readonly message: string;
  readonly code: string | undefined;
}

export type FromStoreProcess =
  | { readonly id: number; readonly value: unknown }
  | { readonly id: number; readonly failure: StoreFailure };

export function failureOf(error: NodeJS.ErrnoException): StoreFailure {
  const kind = (["key", "timeout", "corrupt"] as const).find((each) => error instanceof errorClasses[each]) ?? "other";
  return { kind, message: error.message, code: error.code };
}

export function errorOf({ kind, message, code }: StoreFailure): BackupError {
  return Object.assign(new errorClasses[kind](message), code === undefined ? {} : { code });
}
