/** Errors for malformed bbolt files. These files are untrusted input, so their contents never trigger assertions. */

/**
 * The kind of problem:
 * - meta: neither meta page is valid, so the file is not a bbolt file or its start is corrupt
 * - short: the file ends before its last page
 * - pointer: a page number is out of bounds or refers to a page that it must not
 * - page: a page's header or elements are malformed
 * - bucket: a bucket is missing or its header is malformed
 * - order: keys are not ascending, or lie outside their page's range
 */
export type BoltErrorKind = "meta" | "short" | "pointer" | "page" | "bucket" | "order";

export class BoltError extends Error {
  override readonly name = "BoltError";
  readonly kind: BoltErrorKind;

  constructor(kind: BoltErrorKind, message: string) {
    super(`bolt: ${message}`);
    this.kind = kind;
  }
}
