/** A reusable buffer that collects written pages until the caller consumes them. */
import { fail } from "../../platform/base/index.js";
import { pageBytes } from "./format.js";

const bufferBytesMin = 256 << 10;

export class PageOutput {
  /** `bytes[0, length)` holds the output that has not been consumed yet. */
  bytes = new Uint8Array(bufferBytesMin);
  length = 0;
  /** Number of the next page to be written. */
  nextPage = 0;

  /** Appends `pages` zeroed pages and returns their offset in `bytes`. */
  allocate(pages: number): number {
    const at = this.length;
    const end = at + pages * pageBytes;
    if (end > this.bytes.length) {
      const grown = new Uint8Array(Math.max(end, this.bytes.length * 2));
      grown.set(this.bytes.subarray(0, at));
      this.bytes = grown;
    }
    this.bytes.fill(0, at, end);
    this.length = end;
    this.nextPage += pages;
    return at;
  }

  /**
   * Appends up to `pages` pages. `fill` writes them and returns the number of bytes written, which this returns too.
   */
  append(pages: number, fill: (into: Uint8Array) => number): number {
    const at = this.allocate(pages);
    const written = fill(this.bytes.subarray(at, this.length));
    this.nextPage -= pages - written / pageBytes;
    this.length = at + written;
    return written;
  }

  /** Discards the first `count` bytes. */
  drop(count: number): void {
    if (count > this.length) fail("bolt: cannot drop more bytes than were written", { count, length: this.length });
    this.bytes.copyWithin(0, count, this.length);
    this.length -= count;
    if (this.length === 0 && this.bytes.length > 16 * bufferBytesMin) this.bytes = new Uint8Array(bufferBytesMin);
  }
}
