import assert from "node:assert/strict";
import { test } from "node:test";
import { readOptions } from "./options.js";

test("parses endpoints, members and the grid", () => {
  const { endpoints, yes, members } = readOptions(["--endpoints", "a:1,b:2", "--yes"])!;
  assert.deepEqual([endpoints, yes, members], [["a:1", "b:2"], true, 1]);
  assert.deepEqual(readOptions(["--tune", "--heartbeats", "10,20"])!.grid.heartbeats, [10, 20]);
  assert.equal(readOptions(["--members", "3"])!.members, 3);
  const { nodes, measureMs, memberLimits } = readOptions([
    "--endpoints=a:1",
    "--kubernetes",
    "--nodes=7",
    "--member-memory=0.5",
  ])!;
  assert.deepEqual([nodes, measureMs, memberLimits], [7, 30_000, { quotaBytes: Number.NaN, memoryBytes: 2 ** 29 }]);
  assert.equal(readOptions(["--help"]), undefined);
});

test("rejects invalid options with an error that names them", () => {
  const assertRejected = (message: RegExp, ...args: string[]): void => assert.throws(() => readOptions(args), message);
  assertRejected(/--members: 0 is not/, "--members", "0");
  assertRejected(/--members: 2.5 is not a whole number/, "--members", "2.5");
  assertRejected(/--heartbeats: x is not/, "--tune", "--heartbeats", "10,x");
  assertRejected(/--endpoints must not be empty/, "--endpoints", "");
  for (const option of ["--members=3", "--all", "--page", "--turns=2", "--folder=a", "--heartbeats=5"])
    assertRejected(/does not apply to a run with --endpoints/, "--endpoints=a:1", "--tune", option);
  assertRejected(/--value does not apply to a run with --tune/, "--tune", "--value=5");
  assertRejected(/--html requires --endpoints/, "--html=a");
  assertRejected(/--elections requires --tune/, "--elections=500");
  assertRejected(/--value: 1.5 is not a whole number/, "--value=1.5");
  assertRejected(/--kubernetes requires --endpoints/, "--kubernetes");
  assertRejected(/--nodes requires --kubernetes/, "--endpoints=a:1", "--nodes=5");
  for (const option of ["--only=wal", "--tune", "--compare=a", "--quick"])
    assertRejected(/does not apply to a run with --kubernetes/, "--endpoints=a:1", "--kubernetes", option);
  assertRejected(/--nodes: 0 is not/, "--endpoints=a:1", "--kubernetes", "--nodes=0");
  assertRejected(/4GiB is not a positive number of GiB/, "--endpoints=a:1", "--kubernetes", "--member-memory=4GiB");
  assertRejected(/must not exceed 300/, "--endpoints=a:1", "--kubernetes", "--seconds=600");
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
