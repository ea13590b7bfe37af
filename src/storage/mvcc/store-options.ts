/** Options for opening the MVCC store. */
import type { Backend } from "../backend/index.js";
import type { IndexCheckpoint } from "./index-checkpoint.js";
import type { HistoryOptions } from "./contract.js";

export interface MvccStoreOptions extends HistoryOptions {
  readonly backend: Backend;
  /** An already loaded checkpoint of the key index. Without it, the index is built from all records. */
  readonly checkpoint?: IndexCheckpoint | undefined;
}
