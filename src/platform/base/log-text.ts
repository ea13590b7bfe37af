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

const byteUnits = ["B", "kB", "MB", "GB", "TB", "PB"];

/** Formats a byte count in SI units, with one decimal place below ten. */
export function bytesText(bytes: number): string {
  const power = byteUnits.findLastIndex((_, index) => bytes >= 1000 ** index);
  if (power < 1) return `${Math.round(bytes)} B`;
  const tenths = Math.round(bytes / (1000 ** power / 10));
  // To match etcd's tables, a whole number is rounded from the tenths, with ties going to the even neighbor.
  const shown = tenths < 100 ? (tenths / 10).toFixed(1) : Math.round(tenths / 10) - (tenths % 20 === 5 ? 1 : 0);
  return `${shown} ${byteUnits[power]!}`;
}
