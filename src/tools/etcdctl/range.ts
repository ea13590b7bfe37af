/** Builds key ranges from the arguments and the --prefix and --from-key flags. */
import { prefixEnd } from "../../platform/base/index.js";
import { bytesOf } from "../cli/index.js";

const zero = Buffer.of(0);

interface KeyRange {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
}

export function keyRange(
  key: string,
  rangeEnd: string | undefined,
  flags: { prefix: boolean; "from-key": boolean },
): KeyRange {
  const first = bytesOf(key);
  if (flags.prefix || flags["from-key"]) {
    if (first.length === 0) return { key: zero, rangeEnd: zero };
    return { key: first, rangeEnd: flags.prefix ? prefixEnd(first) : zero };
  }
  return { key: first, rangeEnd: bytesOf(rangeEnd ?? "") };
}
