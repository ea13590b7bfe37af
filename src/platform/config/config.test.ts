/** Tests of dependent defaults, the startup log line, the help text and the option table. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { durationText } from "../base/index.js";
import { failure } from "./load.test-support.js";
import { makeConfig, printConfig, type OptionValues } from "./config.js";
import { helpText } from "./help.js";
import { parseUrls } from "./go-url.js";
import { parseDurationMs, type Option } from "./kinds.js";
import { options, type OptionName } from "./options.js";

const given = (values: Partial<Record<OptionName, unknown>>): OptionValues =>
  new Map(Object.entries(values) as [OptionName, unknown][]);

describe("defaults", () => {
  test("are derived from other options", () => {
    const config = makeConfig(given({ name: "n1", "snapshot-count": 0, "backend-batch-limit": 0 }));
    assert.equal(config.dataDir, "n1.etcd");
    assert.equal(config.initialCluster, "n1=http://localhost:2380");
    assert.deepEqual([config.snapshotCount, config.backendBatchInterval, config.backendBatchLimit], [10000, 0, 10000]);
  });

  test("replace values that etcd also corrects", () => {
    const config = makeConfig(
      given({
        "snapshot-catchup-entries": 0,
        "warning-unary-request-duration": 0,
        "bcrypt-cost": 3,
        "raft-read-timeout": 1000,
        "watch-progress-notify-interval": 1,
      }),
    );
    const { snapshotCatchupEntries, warningUnaryRequestDuration, bcryptCost } = config;
    assert.deepEqual([snapshotCatchupEntries, warningUnaryRequestDuration, bcryptCost], [5000, 300, 10]);
    assert.deepEqual([config.raftReadTimeout, config.watchProgressNotifyInterval], [5000, 100]);
    assert.equal(makeConfig(given({ "watch-progress-notify-interval": -1 })).watchProgressNotifyInterval, 0);
  });

  test("initial-cluster defaults to a named member's advertised peer URLs", () => {
    const peers = { "initial-advertise-peer-urls": parseUrls("http://a:1,http://a:2") };
    assert.equal(makeConfig(given({ name: "n1", ...peers })).initialCluster, "n1=http://a:1,n1=http://a:2");
    assert.equal(makeConfig(given(peers)).initialCluster, "default=http://localhost:2380");
  });

  test("the configuration is frozen", () => {
    assert.ok(Object.isFrozen(makeConfig(given({}))));
  });
});

describe("the startup log line", () => {
  const printed = printConfig(
    makeConfig(
      given({
        "snapshot-catchup-entries": 1000,
        "listen-peer-urls": parseUrls("http://127.0.0.1:2,http://127.0.0.1:1"),
      }),
    ),
  );

  test("uses flag names, and keeps numbers, booleans and lists as such", () => {
    assert.equal(printed["snapshot-catchup-entries"], 1000);
    assert.equal(printed["v2-deprecation"], "write-only");
    assert.equal(printed["heartbeat-interval"], "100ms");
    assert.equal(printed["election-timeout"], "1s");
    assert.equal(printed["compact-hash-check-time"], "1m0s");
    assert.equal(printed["pre-vote"], true);
    assert.deepEqual(printed["cors"], []);
    assert.deepEqual(printed["listen-peer-urls"], ["http://127.0.0.1:1", "http://127.0.0.1:2"]);
  });

  test("includes every option except secrets", () => {
    const missing = Object.keys(options).filter((name) => !(name in printed));
    assert.deepEqual(missing, ["discovery-password"]);
  });
});

describe("durations", () => {
  test("are formatted as in Go and parse back", () => {
    const forms: Readonly<Record<string, number>> = {
      "0s": 0,
      "1ns": 1e-6,
      "1.5µs": 1.5e-3,
      "1.5ms": 1.5,
      "300ms": 300,
      "1s": 1000,
      "1m0s": 60_000,
      "2h0m0s": 7_200_000,
      "1h15m30.5s": 4_530_500,
      "-1s": -1000,
    };
    for (const [text, ms] of Object.entries(forms)) {
      assert.equal(durationText(ms), text);
      assert.equal(parseDurationMs(text), ms);
    }
  });

  test("are rejected in any other format", () => {
    for (const text of ["", "5", "s", "1 s", "1h-1m", ".s", "1d", "0x1s"])
      assert.throws(() => parseDurationMs(text), { name: "OptionValueError" }, text);
  });
});

describe("URLs", () => {
  test("are sorted and keep their text", () => {
    const [first, second] = parseUrls("http://b:2,http://a:1");
    assert.deepEqual(first, { scheme: "http", hostname: "a", port: 1, text: "http://a:1" });
    assert.equal(second?.text, "http://b:2");
  });

  test("may have an IPv6 address", () => {
    assert.equal(parseUrls("http://[::1]:2379")[0]?.hostname, "::1");
  });

  test("are deduplicated by their Go string form", () => {
    const texts = parseUrls(" HTTP://a:1,http://a:1 ,http://a:1?x=/,http://u:p@a:1").map(({ text }) => text);
    assert.deepEqual(texts, ["http://a:1", "http://a:1?x=/", "http://u:p@a:1"]);
    assert.equal(parseUrls("http://u:p@a:1")[0]?.hostname, "a");
  });

  test("use the path as the hostname for Unix sockets", () => {
    const paths = { "unix:///tmp/a.sock": "/tmp/a.sock", "unixs:/a": "/a", "unix://a/b": "a/b", "UNIX://a:1": "a:1" };
    for (const [text, hostname] of Object.entries(paths)) {
      const scheme = text.startsWith("unixs") ? "unixs" : "unix";
      assert.deepEqual(parseUrls(text), [{ scheme, hostname, port: 0, text: text.replace("UNIX", "unix") }]);
    }
  });
});

describe("the option table", () => {
  test("every default survives printing and parsing", () => {
    for (const [name, each] of Object.entries(options)) {
      // As in etcd, an empty --cors is an error.
      if (name === "cors") continue;
      const { parse, print, default: defaultValue } = each as Option<unknown>;
      assert.deepEqual(parse(print(defaultValue)), defaultValue, name);
    }
  });

  test("help names every option", () => {
    const help = helpText();
    for (const name of Object.keys(options)) assert.match(help, new RegExp(`^ {2}--${name}( |$)`, "m"));
  });

  test("has etcd's flags, and its extensions", () => {
    assert.equal(Object.keys(options).length, 145);
    for (const [name, { help }] of Object.entries(options))
      assert.match(help, /^\S.*\.( \(etcd-ts extension\))?$/, name);
  });
});

test("--wait-for-peers is rejected with options under which it cannot work", () => {
  const both = ["--wait-for-peers", "--rejoin-after-loss"];
  assert.match(String(failure(["--check-membership"])), /requires --wait-for-peers/);
  assert.match(String(failure([...both, "--expected-history=any"])), /requires --check-membership/);
  assert.match(String(failure([...both, "--check-membership", "--expected-history=x"])), /hexadecimal/);
  assert.deepEqual(failure(["--wait-for-peers"]), [1, "--wait-for-peers requires --rejoin-after-loss"]);
  assert.deepEqual(failure([...both, "--pre-vote=false"]), [1, "--wait-for-peers requires --pre-vote"]);
  assert.match(failure([...both, "--discovery-token=a", "--discovery-endpoints=http://a:1"])[1], /--discovery-token$/);
});

test("--serve-as-learner is rejected with the option that would promote the learner", () => {
  assert.match(failure(["--serve-as-learner", "--rejoin-after-loss"])[1], /promotes a learner$/);
});
