/** Formats times, durations and sizes as they appear in etcd's log output. */

/** A clock for metrics and log output only. Applied state must never depend on it. */
export interface Clock {
  /** Returns monotonic time in milliseconds. */
  now(): number;
  /** Offset that converts `now()` to Unix milliseconds. */
  readonly timeOrigin?: number;
}

/** Maximum drift of the high-resolution clock from the wall clock before it is resynchronized. */
const driftMsMax = 5;
let origin = performance.timeOrigin;

/** Returns Unix time in milliseconds, with microseconds as the fraction. */
export function nowMs(): number {
  const precise = origin + performance.now();
  const wall = Date.now();
  if (Math.abs(precise - wall) <= driftMsMax) return precise;
  origin = wall - performance.now();
  return wall;
}

/**
 * Formats a local time with microseconds and UTC offset, as etcd logs it: "2026-12-18T23:46:07.123456+0530" or "…Z".
 */
export function clockText(milliseconds: number): string {
  const offset = -new Date(milliseconds).getTimezoneOffset();
  const local = new Date(milliseconds + offset * 60_000).toISOString().slice(0, -1);
  const micros = String(Math.floor((milliseconds % 1) * 1000)).padStart(3, "0");
  return `${local}${micros}${offset === 0 ? "Z" : offsetText(offset)}`;
}

function offsetText(minutes: number): string {
  const twoDigits = (value: number): string => String(value).padStart(2, "0");
  const absolute = Math.abs(minutes);
  return `${minutes < 0 ? "-" : "+"}${twoDigits(Math.floor(absolute / 60))}${twoDigits(absolute % 60)}`;
}

/** Formats a duration as Go's time.Duration does. */
export function durationText(ms: number): string {
  if (ms === 0) return "0s";
  if (ms < 0) return `-${durationText(-ms)}`;
  if (ms < 1e-3) return `${Math.round(ms * 1e6)}ns`;
  if (ms < 1) return `${Number((ms * 1e3).toFixed(3))}µs`;
  if (ms < 1000) return `${Number(ms.toFixed(6))}ms`;
  const hours = Math.floor(ms / 3_600_000);
  const minutes = Math.floor((ms % 3_600_000) / 60_000);
  const seconds = `${Number(((ms % 60_000) / 1000).toFixed(9))}s`;
  if (hours > 0) return `${hours}h${minutes}m${seconds}`;
  return minutes > 0 ? `${minutes}m${seconds}` : seconds;
}

const units = ["B", "kB", "MB", "GB", "TB", "PB"] as const;

/** Rounds as Go's fmt package does: 20.5 to 20, and 21.5 to 22. */
function halfToEven(value: number): number {
  const whole = Math.floor(value);
  return value - whole === 0.5 ? whole + (whole % 2) : Math.round(value);
}

/** Formats a byte count as the go-humanize package does: SI units, with one decimal place below ten. */
export function bytesText(bytes: number): string {
  if (bytes < 10) return `${bytes} B`;
  const unit = Math.min(units.length - 1, Math.floor(Math.log(bytes) / Math.log(1000)));
  const value = Math.floor((bytes / 1000 ** unit) * 10 + 0.5) / 10;
  return `${value < 10 ? value.toFixed(1) : halfToEven(value)} ${units[unit]!}`;
}
