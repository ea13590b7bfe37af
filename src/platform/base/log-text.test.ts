/** Tests that timestamps and sizes have the format of etcd's log output. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { bytesText, clockText } from "./log-text.js";

const zone = process.env["TZ"];
after(() => {
  if (zone === undefined) delete process.env["TZ"];
  else process.env["TZ"] = zone;
});

test("formats local time with microseconds and the UTC offset", () => {
  const winter = Date.UTC(2026, 11, 18, 23, 46, 7, 123) + 0.456;
  const summer = Date.UTC(2026, 5, 30, 12);
  for (const [name, milliseconds, text] of [
    ["UTC", winter, "2026-12-18T23:46:07.123456Z"],
    ["Asia/Kolkata", winter, "2026-12-19T05:16:07.123456+0530"],
    ["America/St_Johns", winter, "2026-12-18T20:16:07.123456-0330"],
    ["Europe/London", winter, "2026-12-18T23:46:07.123456Z"],
    ["Europe/London", summer, "2026-06-30T13:00:00.000000+0100"],
  ] as const) {
    process.env["TZ"] = name;
    assert.equal(clockText(milliseconds), text, name);
  }
});

test("rounds byte counts as etcd's tables do", () => {
  for (const [bytes, text] of [
    [-5000, "-5000 B"],
    [0, "0 B"],
    [9, "9 B"],
    [999, "999 B"],
    [1000, "1.0 kB"],
    [1050, "1.1 kB"],
    [9949, "9.9 kB"],
    [9950, "10 kB"],
    [10_549, "10 kB"],
    [10_550, "11 kB"],
    [11_449, "11 kB"],
    [11_450, "12 kB"],
    [20_480, "20 kB"],
    [999_999, "1000 kB"],
    [2 ** 31, "2.1 GB"],
    [1e15 - 1, "1000 TB"],
    [1e18, "1000 PB"],
  ] as const)
    assert.equal(bytesText(bytes), text);
});
