/** Encodes stack samples in pprof format, which `go tool pprof` and flame graph viewers read, or as text. */
import { encodeProfile, type ProfileFunction, type ProfileSample } from "../../proto/index.js";

/** A function on a stack. */
export interface Frame {
  readonly name: string;
  readonly file: string;
  /** The line on which the function starts. */
  readonly line: number;
}

/** The type and unit of a sample value, such as "cpu" in "nanoseconds". */
type ValueType = readonly [type: string, unit: string];

interface ProfileOptions {
  readonly values: readonly ValueType[];
  /** The sampling period, in units of the last value type. */
  readonly period?: number;
  readonly seconds?: number;
}

interface Sample {
  /** The call stack, innermost frame first. */
  readonly stack: readonly Frame[];
  readonly values: readonly number[];
  readonly thread: string;
}

export class ProfileWriter {
  readonly #options: ProfileOptions;
  readonly #samples: Sample[] = [];

  constructor(options: ProfileOptions) {
    this.#options = options;
  }

  add(stack: readonly Frame[], values: readonly number[], thread: string): void {
    this.#samples.push({ stack, values, thread });
  }

  /** Returns the profile as uncompressed protobuf. */
  encode(nowMs: number): Uint8Array {
    const { values, period, seconds = 0 } = this.#options;
    const strings = new InternTable<string>((text) => text);
    strings.intern("");
    const typeOf = ([type, unit]: ValueType): { type: number; unit: number } => ({
      type: strings.intern(type),
      unit: strings.intern(unit),
    });
    const frames = new InternTable<Frame>(({ name, file, line }) => `${name}\n${file}\n${line}`);
    const sample = this.#samples.map((one): ProfileSample => ({
      // IDs start at 1.
      locationId: one.stack.map((frame) => frames.intern(frame) + 1),
      value: [...one.values],
      label: [{ key: strings.intern("thread"), str: strings.intern(one.thread) }],
    }));
    const functions = frames.all.map(({ name, file, line }, i): ProfileFunction => {
      const nameIndex = strings.intern(name);
      return { id: i + 1, name: nameIndex, systemName: nameIndex, filename: strings.intern(file), startLine: line };
    });
    return encodeProfile({
      sampleType: values.map(typeOf),
      sample,
      function: functions,
      location: frames.all.map(({ line }, i) => ({ id: i + 1, line: [{ functionId: i + 1, line }] })),
      timeNanos: BigInt(Math.round(nowMs)) * 1_000_000n,
      durationNanos: seconds * 1e9,
      ...(period !== undefined && { periodType: typeOf(values.at(-1)!), period }),
      stringTable: strings.all,
    });
  }

  /** Returns the profile as readable text: each sample with its stack, most expensive first. */
  text(): string {
    const heading = this.#options.values.map((type) => type.join("/")).join(" ");
    const blocks = this.#samples
      .toSorted((a, b) => b.values.at(-1)! - a.values.at(-1)!)
      .map(({ stack, values, thread }) => {
        const lines = stack.map(({ name, file, line }) => `#\t${name}\t${file}:${line}`);
        return `${values.join(" ")} @ ${thread}\n${lines.join("\n")}\n`;
      });
    return `${heading}\n\n${blocks.join("\n")}`;
  }
}

/** Interns values: assigns each distinct value an index in `all`. */
class InternTable<T> {
  readonly all: T[] = [];
  readonly #indexes = new Map<string, number>();
  readonly #keyOf: (one: T) => string;

  constructor(keyOf: (one: T) => string) {
    this.#keyOf = keyOf;
  }

  intern(one: T): number {
    const key = this.#keyOf(one);
    const known = this.#indexes.get(key);
    if (known !== undefined) return known;
    this.#indexes.set(key, this.all.length);
    return this.all.push(one) - 1;
  }
}
