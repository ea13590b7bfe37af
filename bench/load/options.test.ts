import assert from "node:assert/strict";
import { test } from "node:test";
import { readOptions } from "./options.js";

test("parses endpoints, members and the grid", () => {
  const { endpoints, yes, members } = readOptions(["--endpoints", "a:1,b:2", "--yes"])!;
  assert.deepEqual([endpoints, yes, members], [["a:1", "b:2"], true, 1]);
  assert.deepEqual(readOptions(["--tune", "--heartbeats", "10,20"])!.grid.heartbeats, [10, 20]);
  assert.equal(readOptions(["--members", "3"])!.members, 3);
  assert.deepEqual([readOptions(["--kubernetes"])!.only, readOptions(["--kubernetes"])!.turns], [["kubernetes"], 1]);
  assert.equal(readOptions(["--help"]), undefined);
});

test("rejects invalid options with an error that names them", () => {
  const assertRejected = (message: RegExp, ...args: string[]): void => assert.throws(() => readOptions(args), message);
  assertRejected(/--members: 0 is not/, "--members", "0");
  assertRejected(/--members: 2.5 is not a whole number/, "--members", "2.5");
  assertRejected(/--heartbeats: x is not/, "--tune", "--heartbeats", "10,x");
  assertRejected(/--endpoints must not be empty/, "--endpoints", "");
  for (const option of ["--members=3", "--all", "--page", "--kubernetes", "--turns=2", "--folder=a", "--heartbeats=5"])
    assertRejected(/does not apply to a run with --endpoints/, "--endpoints=a:1", "--tune", option);
  assertRejected(/--value does not apply to a run with --tune/, "--tune", "--value=5");
  assertRejected(/--html requires --endpoints/, "--html=a");
  assertRejected(/--elections requires --tune/, "--elections=500");
  assertRejected(/--value: 1.5 is not a whole number/, "--value=1.5");
  assertRejected(/--kubernetes and --only/, "--kubernetes", "--only", "wal");
  assertRejected(/--cold and --after-idle/, "--cold", "--after-idle", "5");
  assertRejected(/--after-idle: soon is not/, "--after-idle", "soon");
  assertRejected(/--mutual-tls and --page/, "--mutual-tls", "--page");
  assertRejected(/--peer-rtt requires/, "--peer-rtt", "1");
  assertRejected(/--peer-rtt and --page/, "--peer-rtt", "1", "--members", "3", "--page");
  assertRejected(/--baseline and --page/, "--baseline", "etcd", "--page");
  assertRejected(/--turns: 1.5 is not a whole number/, "--turns", "1.5");
  assertRejected(/nosuch/, "--nosuch");
});

test("does not print a stray argument, which may be a password", () => {
  assert.throws(() => readOptions(["--endpoints", "a:1", "--user", "bench", "secret"]), /without a flag; see --help$/);
});
