/**
 * A marker file that records that NOSPACE was raised because the disk is nearly full, and so should be cleared when
 * space returns. It lets the next run clear the alarm too, because a member with a full disk may exit. Writing it is
 * best effort: without the file, the alarm stays until an operator disarms it.
 */
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { syncPathAsync } from "../../platform/base/index.js";

export class LowDiskMark {
  readonly #path: string;
  #isSet: boolean;

  constructor(path: string) {
    this.#path = path;
    this.#isSet = existsSync(path);
  }

  get isSet(): boolean {
    return this.#isSet;
  }

  set isSet(isSet: boolean) {
    if (isSet === this.#isSet) return;
    this.#isSet = isSet;
    try {
      if (isSet) writeFileSync(this.#path, "");
      else rmSync(this.#path, { force: true });
      // Heartbeats must not wait for the disk.
      syncPathAsync(dirname(this.#path)).catch(() => {});
    } catch {
      // The disk is full or failing. The code that writes the member's data will report that.
    }
  }
}
