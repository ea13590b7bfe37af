/** The records' tree in a bbolt file, which is nearly all of it: native code makes it from the pages of LMDB's file. */
import { pageBytes, type PageOutput, type TreeSize, type TreeSource } from "../bolt/index.js";
import type { RecordState } from "../../platform/native/index.js";
import { StoreDamagedError } from "../backend/index.js";

/** Made at a time, in less than a millisecond unless a record is longer. */
const pagesAStep = 64;

export class RecordTree implements TreeSource {
  readonly #records: RecordState;

  constructor(records: RecordState) {
    this.#records = records;
  }

  *size(): Generator<undefined, TreeSize> {
    const tree = this.#records.etcdTree(null);
    try {
      for (;;) {
        const size = sound(() => tree.count());
        if (size !== null) return size;
        yield;
      }
    } finally {
      tree.close();
    }
  }

  *write(output: PageOutput): Generator<undefined, void> {
    const tree = this.#records.etcdTree(output.nextPage);
    try {
      while (output.append(pagesAStep, (into) => sound(() => tree.read(into))) === pagesAStep * pageBytes) yield;
    } finally {
      tree.close();
    }
  }
}

/** Native code says what is wrong by an error of no class. */
function sound<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw new StoreDamagedError(`backend: ${(error as Error).message}`);
  }
}
