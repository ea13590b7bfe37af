/** The settings that the rules choose, and what the rules have in common. */

export const defaultSettings = {
  "heartbeat-interval": 100,
  "election-timeout": 1000,
  "snapshot-count": 10_000,
  "snapshot-catchup-entries": 5000,
};
export type RaftSettings = Readonly<typeof defaultSettings>;

export interface Advice {
  readonly value: number;
  /** The rule and the measurement that determined the value, in full sentences. */
  readonly reason: string;
}

export const roundUp = (value: number, step: number): number => Math.max(1, Math.ceil(value / step)) * step;

export const countText = (count: number): string => Math.round(count).toLocaleString("en-US");

export function timeText(ms: number): string {
  const [value, unit] = ms < 1000 ? [ms, "ms"] : [ms / 1000, "s"];
  return `${value < 10 ? Number(value.toPrecision(2)) : countText(value)} ${unit}`;
}
