/** Parses timestamps as users type them and as `date` prints them. */

/** The text is not one unambiguous point in time. The message names the cause. */
export class TimeError extends Error {
  override readonly name = "TimeError";
}

const example = "such as 2026-12-20T08:17:35Z or 2026-12-20 09:17:35+01:00";
const dateTimePattern = /^(\d{4})-(\d\d)-(\d\d)(?:[T ](\d\d):(\d\d)(?::(\d\d)(?:[.,](\d+))?)?)? *(.*)$/is;
/** Go prints a zone's name after its offset. */
const offsetPattern = /^([+-])(\d\d)(?::?(\d\d))?(?: [A-Z]{3,5})?$/i;
/** Upper bound for Unix seconds (the year 5138). A larger number is probably in milliseconds, and is rejected. */
const unixSecondsMax = 1e11;

/**
 * Returns Unix milliseconds, rounded down. Accepts RFC 3339 and ISO 8601 with a time zone, a space in place of the T,
 * and `@` followed by Unix seconds. Throws TimeError.
 */
export function parseTime(input: string): number {
  const text = input.trim();
  if (text === "") throw new TimeError("it is empty");
  const [, seconds, secondsFraction] = /^@(\d+)(?:\.(\d+))?$/.exec(text) ?? [];
  if (Number(seconds) < unixSecondsMax) return Number(seconds) * 1000 + fractionMs(secondsFraction);
  const parts = dateTimePattern.exec(text);
  if (parts === null) throw new TimeError(`expected a date, a time and a time zone, ${example}, or @ and Unix seconds`);
  const [, year, month, day, hour, minute, second = "00", fraction, zone = ""] = parts;
  const date = `${year}-${month}-${day}`;
  const midnightMs = Date.parse(`${date}T00:00:00Z`);
  if (Number.isNaN(midnightMs) || !new Date(midnightMs).toISOString().startsWith(date))
    throw new TimeError(`the date ${date} does not exist`);
  if (hour === undefined) throw new TimeError(`it is ambiguous without a time of day and a time zone, ${example}`);
  if (Number(hour) > 23 || Number(minute) > 59 || Number(second) > 59)
    throw new TimeError(`the time of day ${hour}:${minute}:${second} does not exist`);
  const minutes = Number(hour) * 60 + Number(minute) - offsetMinutes(zone);
  return midnightMs + (minutes * 60 + Number(second)) * 1000 + fractionMs(fraction);
}

const fractionMs = (digits = ""): number => Number(digits.padEnd(3, "0").slice(0, 3));

function offsetMinutes(zone: string): number {
  if (/^(Z|UTC|GMT)$/i.test(zone)) return 0;
  if (zone === "")
    throw new TimeError("it is ambiguous without a time zone; append Z for UTC, or an offset like +01:00");
  const [, sign, hours, minutes = "00"] = offsetPattern.exec(zone) ?? [];
  if (sign === undefined) throw new TimeError(`the time zone ${zone} is ambiguous; use Z or an offset like +01:00`);
  if (Number(hours) > 23 || Number(minutes) > 59) throw new TimeError(`the offset ${zone} does not exist`);
  return (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes));
}
