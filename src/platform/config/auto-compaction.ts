/** Interprets --auto-compaction-mode and --auto-compaction-retention as etcd does at startup. */
import { parseDurationMs } from "./kinds.js";
import { OptionValueError } from "./option-value-error.js";

export interface AutoCompactionRule {
  readonly mode: "periodic" | "revision";
  /** Milliseconds in periodic mode, or a number of revisions in revision mode. */
  readonly retention: number;
}

const hourMs = 3_600_000;
const nsPerMs = 1e6;

/**
 * Returns the auto-compaction rule, or null if auto-compaction is disabled. A bare number means hours in periodic mode
 * and revisions in revision mode. Any other value is parsed as a duration; revision mode uses its nanoseconds as the
 * number of revisions. Throws OptionValueError.
 */
export function autoCompactionRule(config: {
  readonly autoCompactionMode: string;
  readonly autoCompactionRetention: string;
}): AutoCompactionRule | null {
  const mode = config.autoCompactionMode === "revision" ? "revision" : "periodic";
  const text = config.autoCompactionRetention === "" ? "0" : config.autoCompactionRetention;
  const isCount = /^\+?\d+$/.test(text);
  const unit = mode === "periodic" ? hourMs : 1;
  const retention = isCount ? Number(text) * unit : readDuration(text) * (mode === "periodic" ? 1 : nsPerMs);
  if (retention < 0) throw new OptionValueError(`auto-compaction-retention must not be negative (set to ${text})`);
  return retention === 0 ? null : { mode, retention };
}

function readDuration(text: string): number {
  try {
    return parseDurationMs(text);
  } catch {
    const problem = /^[+-]?(\d+\.?\d*|\.\d+)$/.test(text) ? "missing unit in" : "invalid";
    throw new OptionValueError(`error parsing CompactionRetention: time: ${problem} duration ${JSON.stringify(text)}`);
  }
}
