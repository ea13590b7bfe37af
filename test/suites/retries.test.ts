/** Tests which failures may be retried. */
import assert, { AssertionError } from "node:assert/strict";
import { test } from "node:test";
import { isGoTestRetryable, isRetryable } from "../support/retries.js";

test("only a failure to set up and an exceeded time limit are retryable", () => {
  for (const [message, expected] of [
    ["timed out after 300 s: a leader is elected", true],
    ["/etcdserverpb.KV/Put: no response within 300000 ms", true],
    ["Command failed: etcdctl get a\nError: context deadline exceeded", true],
    ["etcd exited (1) without logging: ready\nbind: address already in use", true],
    ["etcd exited (SIGSEGV) without logging: ready\nrequest timed out", false],
    ["Command failed: etcdctl --command-timeout=5s get a\nError: permission denied", false],
    ["the history is not linearizable\nput a: timed out", false],
  ] as const) {
    assert.equal(isRetryable(new Error(message)), expected, message);
    assert.equal(isRetryable(new AssertionError({ message })), false, message);
  }
  assert.equal(isRetryable(undefined), false);
});

test("a Go test is not retryable after a wrong result or a crash, even if a call has also timed out", () => {
  const late = "    kv_test.go:9: \n        \tError:      \tReceived unexpected error:\n\tcontext deadline exceeded\n";
  assert.equal(isGoTestRetryable(late), true);
  assert.equal(isGoTestRetryable("    watch_test.go:9: response delayed over allowed threshold 150ms\n"), true);
  for (const output of [
    `${late}        \tError:      \tNot equal: \n`,
    `${late}    store_test.go:9: wrong list (-want +got):\n`,
    `${late}/bin/etcd (member-0) (12): {"level":"fatal","msg":"log gap"}\n`,
    "    logger.go:146: retrying: context deadline exceeded\n    kv_test.go:9: expected 2 keys, got 1\n",
    '/bin/etcd (member-0) (12): {"msg":"request timed out"}\n    kv_test.go:9: expected 2 keys, got 1\n',
  ])
    assert.equal(isGoTestRetryable(output), false, output);
});

test("a Go test that deletes a stopping member's directory is retryable, unless it has another failure", () => {
  const cleanup = "    testing.go:1464: TempDir RemoveAll cleanup: unlinkat /t/001/member: directory not empty\n";
  const failure = "    kv_test.go:9: expected 2 keys, got 1\n";
  const outputs = [cleanup, failure + cleanup, cleanup + failure].map(
    (messages) => `=== RUN   TestEtcdUnixPeers\n${messages}--- FAIL: TestEtcdUnixPeers (1.51s)\n`,
  );
  assert.deepEqual(outputs.map(isGoTestRetryable), [true, false, false]);
});
