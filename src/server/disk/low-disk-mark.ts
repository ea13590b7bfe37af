/**
 * That NOSPACE was raised because the disk is nearly full, and so is to be taken back when there is room: also by the
 * next run, as a member whose disk is full may end. It is a file, and as good as the disk: without it the alarm stays
 * until an operator disarms it.
 */
import { existsSync, rmSync, writeFileSync } from "node:fs";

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
    } catch {
      // The disk is full, or fails: whoever writes the member's data will tell.
    }
  }
}
