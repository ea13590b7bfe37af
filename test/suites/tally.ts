/**
 * Counts the tests of a suite from node:test's events or cargo's output. A parent test that fails only because a
 * subtest failed is not counted again. A test marked todo counts as skipped, whatever its result.
 */

export interface Counts {
  passed: number;
  failed: number;
  skipped: number;
}

/** The part of node:test's pass and fail events that counting needs. */
export interface TestEvent {
  readonly name: string;
  readonly file?: string | undefined;
  readonly skip?: string | boolean | undefined;
  readonly todo?: string | boolean | undefined;
  readonly details: { readonly type?: string | undefined; readonly error?: unknown; readonly duration_ms?: number };
}

/** The node:test events that the runners handle. Its own type declarations leave them as `any`. */
export type RunEvent =
  | { readonly type: "test:pass" | "test:fail"; readonly data: TestEvent }
  | { readonly type: "test:stdout" | "test:stderr"; readonly data: { readonly message: string } }
  | { readonly type: "test:diagnostic"; readonly data: { readonly message: string; readonly file?: string } };

/** Returns the error that a test threw, without node:test's wrapper. */
export function causeOf(error: unknown): unknown {
  return error instanceof Error && error.cause !== undefined ? error.cause : error;
}

export type Outcome = "passed" | "failed" | "skipped" | "uncounted";

const isMarked = (mark: string | boolean | undefined): boolean => mark !== undefined && mark !== false;

/** Returns whether the event is for a whole file. node:test emits one if the file ran no tests or crashed. */
const isFile = ({ name, file }: TestEvent): boolean => file !== undefined && name === file;

/** Returns how an event is counted. A file without tests is a failure, because it gives false confidence. */
export function outcomeOf(kind: "pass" | "fail", event: TestEvent): Outcome {
  if (isFile(event)) return "failed";
  if (kind === "fail" && failureType(event.details.error) === "subtestsFailed") return "uncounted";
  // A skipped suite does not register its tests, so it counts in their place.
  if (event.details.type === "suite" && !isMarked(event.skip)) return kind === "fail" ? "failed" : "uncounted";
  if (isMarked(event.skip) || isMarked(event.todo)) return "skipped";
  return kind === "pass" ? "passed" : "failed";
}

function failureType(error: unknown): unknown {
  return typeof error === "object" && error !== null && "failureType" in error ? error.failureType : undefined;
}

/** Adds the counts that cargo prints for each of its test binaries. */
export function addCargoLine(counts: Counts, line: string): void {
  const found = /^test result: \w+\. (\d+) passed; (\d+) failed; (\d+) ignored;/.exec(line);
  if (found === null) return;
  counts.passed += Number(found[1]);
  counts.failed += Number(found[2]);
  counts.skipped += Number(found[3]);
}
