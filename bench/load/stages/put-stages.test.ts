import assert from "node:assert/strict";
import { test } from "node:test";
import { stageDurations } from "./put-stages.js";
import { parseRecording, type Channel, type SystemCall } from "./system-calls.js";

const wal = { kind: "wal" } as const;
const socket = (localPort: number, remotePort: number): Channel => ({ kind: "socket", localPort, remotePort });
const client = socket(2379, 9);
const topology = { leaderPid: 1, followerPids: [], port: 2379, valueBytes: 256 };

type Row = readonly [pid: number, SystemCall["operation"], Channel, bytes: number, beginUs: number, endUs: number];

const putOf = (rows: readonly Row[]): Parameters<typeof stageDurations>[0] => ({
  dueUs: 0,
  respondedUs: 1000,
  calls: rows
    .map(([pid, operation, channel, bytes, beginUs, endUs]) => ({ pid, operation, channel, bytes, beginUs, endUs }))
    .sort((a, b) => a.endUs - b.endUs),
});

const leader: readonly Row[] = [
  [1, "read", client, 300, 5, 10],
  [1, "write", client, 17, 12, 14],
  [1, "write", wal, 4096, 30, 40],
  [1, "sync", wal, 0, 40, 500],
  [1, "write", client, 60, 900, 910],
];

test("divides a single member's put at its read, WAL write, sync and response", () => {
  assert.deepEqual(stageDurations(putOf(leader), topology), [10, 20, 470, 400, 100]);
  assert.equal(stageDurations(putOf(leader.filter(([, operation]) => operation !== "sync")), topology), null);
});

test("follows the faster follower, and waits for the second durable copy", () => {
  const follower = (pid: number, syncedUs: number): Row[] => [
    [pid, "read", socket(pid, 10 + pid), 40, 1, 2],
    [1, "write", socket(10 + pid, pid), 330, 10 * pid, 10 * pid + 5],
    [pid, "read", socket(pid, 10 + pid), 330, 55, 60],
    [pid, "write", wal, 4096, 100, 110],
    [pid, "sync", wal, 0, 110, syncedUs],
    [pid, "write", socket(20 + pid, 30 + pid), 40, syncedUs + 1, syncedUs + 2],
    [1, "read", socket(30 + pid, 20 + pid), 40, syncedUs + 7, syncedUs + 8],
  ];
  const durations = (slowerUs: number): number[] | null =>
    stageDurations(putOf([...leader, ...follower(2, slowerUs), ...follower(3, 300)]), {
      ...topology,
      followerPids: [2, 3],
    });
  assert.deepEqual(durations(800), [10, 20, 30, 40, 200, 1, 7, 192, 400, 100]);
  assert.deepEqual(durations(400), [10, 20, 30, 40, 200, 1, 7, 100, 492, 100]);
});

test("pairs perf's events by thread, and skips failed calls and other descriptors", () => {
  const text = `
 1/2 1.000000000:  syscalls:sys_enter_pwrite64: [FAILED TO PARSE] __syscall_nr=18 fd=32 buf=0x879f000 count=4096
 1/3 1.250000000:  syscalls:sys_enter_recvfrom: fd: 0x00000025, ubuf: 0x084b91e0, size: 0x00010000
 1/3 1.500000000:   syscalls:sys_exit_recvfrom: 0x133
 1/2 2.000000000:   syscalls:sys_exit_pwrite64: 0x1000
 1/3 3.000000000:  syscalls:sys_enter_recvfrom: fd: 0x00000025, ubuf: 0x084b91e0, size: 0x00010000
 1/3 3.500000000:   syscalls:sys_exit_recvfrom: 0xfffffffffffffff5
 1/3 4.000000000:      syscalls:sys_enter_read: fd: 0x00000005, buf: 0x084b91e0, count: 0x00000008
 1/3 4.500000000:       syscalls:sys_exit_read: 0x8`;
  const channels = new Map<string, Channel>([
    ["1/32", wal],
    ["1/37", client],
  ]);
  assert.deepEqual(parseRecording(text, channels, 7), [
    { pid: 1, operation: "read", channel: client, bytes: 307, beginUs: 1_250_007, endUs: 1_500_007 },
    { pid: 1, operation: "write", channel: wal, bytes: 4096, beginUs: 1_000_007, endUs: 2_000_007 },
  ]);
});
