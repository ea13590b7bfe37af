import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesOf, ExitCode } from "../cli/index.js";
import { scanQuoted, splitWords } from "./words.js";

test("splits a line at whitespace, and treats a quote as special only at the start of a word", () => {
  for (const [line, ...words] of [
    [" \t"],
    [`put "a b"\t'c\\n d'`, "put", "a b", "c\\n d"],
    [`k "" ''`, "k", "", ""],
    [`a"b c"`, `a"b`, `c"`],
    ['{"a":1} a\\n `a`', '{"a":1}', "a\\n", "`a`"],
    [`"a"b "c""d"`, "a", "b", "c", "d"],
    [`put "a b`, "put", "a", "b"],
    [`put 'a b`, "put", "a", "b"],
    ["a\u00a0b", "a\u00a0b"],
  ])
    assert.deepEqual(splitWords(line!), words, line);
});

test("converts the escape sequences of a double-quoted string to bytes", () => {
  for (const [line, hex] of [
    [String.raw`"\a\b\f\n\r\t\v\\\""`, "07080c0a0d090b5c22"],
    [String.raw`"\xc3\xA9é\u00e9"`, "c3a9c3a9c3a9"],
    [String.raw`"\xff\377\0001\x414"`, "ffff00314134"],
    [String.raw`"\U0001F600\x80"`, "f09f988080"],
    [String.raw`"\\n\x5cn"`, "5c6e5c6e"],
  ] as const)
    assert.deepEqual(
      splitWords(line).map((word) => bytesOf(word).toString("hex")),
      [hex],
      line,
    );
});

test("rejects any other escape sequence", () => {
  for (const sequence of ["q", "'", "x4", "xg0", "12", "400", "u123", "ud800", "U00110000"]) {
    assert.throws(() => splitWords(`"\\${sequence}"`), { code: ExitCode.InvalidInput, message: "bad quoted string" });
    assert.equal(scanQuoted(`"\\${sequence}"`, 0), undefined, sequence);
  }
});

test("scans a double-quoted or backquoted string at a position", () => {
  assert.deepEqual(scanQuoted('mod( "k\\"") > "0"', 4), { text: 'k"', end: 10 });
  assert.deepEqual(scanQuoted("(`a\\n`)", 1), { text: "a\\n", end: 6 });
  for (const line of ["'a'", 'a "b"', '"a', "`a", ""]) assert.equal(scanQuoted(line, 0), undefined, line);
});
