/**
 * Produces the `key` bucket's tree, which is nearly all of a bbolt file. Native code builds it directly from the pages
 * of the LMDB file.
 */
import { pageBytes, type PageOutput, type TreeSource } from "../bolt/index.js";
import type { BboltTreeSize, RecordSnapshot } from "../../platform/native/index.js";
import { StoreCorruptError } from "../backend/index.js";

/** Pages produced per step. This takes under a millisecond, unless a record is larger. */
const pagesPerStep = 64;

export class RecordTree implements TreeSource {
  readonly #records: RecordSnapshot;

  constructor(records: RecordSnapshot) {
    this.#records = records;
  }

  *size(): Generator<undefined, BboltTreeSize> {
    const tree = this.#records.bboltTree(null);
    try {
      for (;;) {
        const size = withCorruptionErrors(() => tree.count());
        if (size !== null) return size;
        yield;
      }
    } finally {
      tree.close();
    }
  }

  *write(output: PageOutput): Generator<undefined, void> {
    const tree = this.#records.bboltTree(output.nextPage);
    try {
      while (
        output.append(pagesPerStep, (into) => withCorruptionErrors(() => tree.read(into))) ===
        pagesPerStep * pageBytes
      )
        yield;
    } finally {
      tree.close();
    }
  }
}

/** Runs a native read and converts its untyped errors into `StoreCorruptError`. */
function withCorruptionErrors<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw new StoreCorruptError(`backend: ${(error as Error).message}`);
  }
}
