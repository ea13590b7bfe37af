/**
 * The markers by which `import` detects an incomplete export. They are fields of the first and the last record, not lines
 * of their own, so that every line of a successful export is a key.
 */

export const ExportMarker = {
  /** True in the first record. */
  Start: "export_start",
  /** The number of records, in the last record. */
  Count: "export_count",
  /** The only field of the line with which a failed export ends. */
  Failed: "export_failed",
} as const;

/** Adds up the markers in an input. Their order is irrelevant, so exports may be concatenated and sorted. */
export class ExportTally {
  #starts = 0;
  #ends = 0;
  #declaredCount = 0;
  #recordCount = 0;
  #hasFailed = false;

  add(record: Readonly<Record<string, unknown>>): void {
    if (ExportMarker.Failed in record) this.#hasFailed = true;
    else this.#recordCount++;
    // Tools that convert records to a table and back add null fields to the other records.
    if (record[ExportMarker.Start] === true) this.#starts++;
    const count = Number(record[ExportMarker.Count]);
    if (count > 0) {
      this.#ends++;
      this.#declaredCount += count;
    }
  }

  get hasMarkers(): boolean {
    return this.#starts + this.#ends > 0;
  }

  /** Why the input is incomplete, or null. An input without markers is assumed to be complete. */
  get problem(): string | null {
    if (this.#hasFailed) return "the export that wrote this input failed, so it is incomplete";
    if (this.#starts > this.#ends)
      return `the export is incomplete: the input has ${this.#recordCount} keys, but lacks the export's last record`;
    if (this.#recordCount < this.#declaredCount)
      return `the export is incomplete: the input has ${this.#recordCount} of its ${this.#declaredCount} keys`;
    return null;
  }
}
