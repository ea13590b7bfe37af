import assert from "node:assert/strict";
import { test } from "node:test";
import { parseTime } from "./parse-time.js";

const expected = Date.UTC(2026, 11, 20, 8, 17, 35);

test("parses times as written by date, by Go and by hand", () => {
  const texts = [
    "2026-12-20T08:17:35Z",
    "2026-12-20t08:17:35z\n",
    "2026-12-20 09:17:35+01:00",
    "2026-12-20T08:17:35+0000",
    "2026-12-20 02:47:35 -0530",
    "2026-12-19T23:17:35-09",
    "2026-12-20 08:17:35 UTC",
    "2026-12-20 09:17:35 +0100 CET",
    "@1797754655",
  ];
  for (const text of texts) assert.equal(parseTime(text), expected, text);
  assert.equal(parseTime("2026-12-20 08:17 UTC"), expected - 35_000);
  assert.equal(parseTime("2028-02-29T00:00:00Z"), Date.UTC(2028, 1, 29));
});

test("rounds fractions of a millisecond down", () => {
  for (const text of ["2026-12-20 08:17:35.120999999+00:00", "2026-12-20T08:17:35,12Z", "@1797754655.1209"])
    assert.equal(parseTime(text), expected + 120, text);
});

test("rejects impossible and ambiguous times, and names the cause", () => {
  const causes: Record<string, RegExp> = {
    " ": /empty/,
    "2026-02-30T00:00:00Z": /date 2026-02-30 does not exist/,
    "2026-02-29T00:00:00Z": /date 2026-02-29 does not exist/,
    "2026-13-01T00:00:00Z": /date 2026-13-01 does not exist/,
    "2026-12-20T24:00:00Z": /time of day 24:00:00 does not exist/,
    "2026-12-20T08:17:35+25:00": /offset \+25:00 does not exist/,
    "2026-12-20T08:17:35": /ambiguous without a time zone/,
    "2026-12-20": /ambiguous without a time of day/,
    "2026-12-20 08:17:35 IST": /time zone IST is ambiguous/,
    "01/02/2026 08:17Z": /expected a date/,
    "1797754655": /expected a date/,
    "@1797754655000": /Unix seconds/,
  };
  for (const [text, message] of Object.entries(causes))
    assert.throws(() => parseTime(text), { name: "TimeError", message }, text);
});
