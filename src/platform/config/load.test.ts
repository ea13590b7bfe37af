/** Tests of flags and environment variables. The expectations are the observed behavior of etcd 3.7.4. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { featureGateStates, hasFeature } from "./feature-gates.js";
import { loadConfig, LoadError } from "./load.js";
import { config, failure, load, type Env } from "./load.test-support.js";
import { logRotation } from "./log-rotation.js";
import { memberAddress } from "./member-address.js";
import { invalidArguments } from "./invalid-configs.test-support.js";

describe("flag syntax", () => {
  test("accepts -f and --f, with the value after = or as the next argument; the last value wins", () => {
    assert.equal(config("--name=a").name, "a");
    assert.equal(config("-name=a").name, "a");
    assert.equal(config("--name", "a").name, "a");
    assert.equal(config("-name", "a").name, "a");
    assert.equal(config("--name=a=b").name, "a=b");
    assert.equal(config("--name", "--x").name, "--x");
    assert.equal(config("--name=a", "-name", "b").name, "b");
    assert.equal(config("--name=a", "--").name, "a");
    assert.equal(config("--initial-cluster=a=http://h:1,b=http://h:2").initialCluster, "a=http://h:1,b=http://h:2");
  });

  test("a boolean takes a value only after =", () => {
    assert.equal(config("--pre-vote").preVote, true);
    for (const no of ["0", "f", "F", "false", "FALSE", "False"])
      assert.equal(config(`--pre-vote=${no}`).preVote, false, no);
    for (const yes of ["1", "t", "T", "true", "TRUE", "True"])
      assert.equal(config(`-pre-vote=${yes}`).preVote, true, yes);
    assert.deepEqual(failure(["--pre-vote", "maybe"]), [1, '"maybe" is not a valid flag']);
  });

  test("parses numbers as Go literals", () => {
    assert.equal(config("--max-txn-ops=0x1_0").maxTxnOps, 16);
    assert.equal(config("--heartbeat-interval=010").heartbeatInterval, 8);
    assert.equal(config("--election-timeout=1_000").electionTimeout, 1000);
    assert.equal(config("--quota-backend-bytes=+5").quotaBackendBytes, 5);
    assert.equal(config("--quota-backend-bytes=-9").quotaBackendBytes, -9);
    assert.equal(config("--quota-backend-bytes=9223372036854775807").quotaBackendBytes, Number.MAX_SAFE_INTEGER);
    assert.equal(config("--max-request-bytes=0").maxRequestBytes, 0);
  });

  test("parses durations as Go does", () => {
    const parseMs = (text: string): number => config(`--warning-apply-duration=${text}`).warningApplyDuration;
    assert.equal(parseMs("1h15m30.5s"), 4_530_500);
    assert.equal(parseMs("100us"), 0.1);
    assert.equal(parseMs("1.5ms"), 1.5);
    assert.equal(parseMs("0"), 0);
    assert.equal(parseMs("-1s"), -1000);
  });

  test("parses zap's log levels case-insensitively", () => {
    const levels = { WARN: "warn", Warning: "warn", "": "info", DPanic: "panic", TRACE: "trace" };
    for (const [given, level] of Object.entries(levels)) assert.equal(config(`--log-level=${given}`).logLevel, level);
  });

  test("sorts sets, and uses the default for an empty URL list", () => {
    assert.deepEqual(config("--log-outputs=stdout,stderr,stdout").logOutputs, ["stderr", "stdout"]);
    assert.equal(config("--advertise-client-urls=").advertiseClientUrls[0]?.text, "http://localhost:2379");
  });

  test("help and version", () => {
    assert.equal(loadConfig(["--version"], {}).kind, "version");
    assert.equal(loadConfig(["-version"], { ETCD_NAME: "a" }).kind, "version");
    assert.equal(loadConfig(["--version", "--config-file", "/nope"], {}).kind, "version");
    assert.equal(loadConfig(["--version=false"], {}).kind, "config");
    for (const help of ["-h", "--help", "-help", "--h"]) assert.equal(loadConfig([help, "--nope"], {}).kind, "help");
  });
});

describe("validation, with etcd's messages and exit codes", () => {
  for (const [args, code, text] of invalidArguments) {
    test(args.join(" "), () => assert.deepEqual(failure(args), [code, text]));
  }

  test("rejects a negative retention, which crashes etcd", () => {
    const text = "auto-compaction-retention must not be negative (set to -5m)";
    assert.deepEqual(failure(["--auto-compaction-retention=-5m"]), [1, text]);
  });

  test("unsupported cipher suites cause a warning, unless none is left or a name is unknown", () => {
    const [legacy, usable] = ["TLS_RSA_WITH_AES_128_CBC_SHA", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"];
    const result = loadConfig([`--cipher-suites=${legacy},${usable}`], {});
    assert.ok(result.kind === "config");
    assert.deepEqual(result.warnings.at(-1), {
      message: "ignoring unsupported cipher suites",
      fields: { "cipher-suites": [legacy] },
    });
    assert.match(failure([`--cipher-suites=${legacy}`]).join(" "), /^1 none of the cipher suites TLS_RSA_\w+ is/);
    assert.deepEqual(failure([`--cipher-suites=${usable},TLS_X`]), [1, 'unexpected TLS cipher suite "TLS_X"']);
  });

  test("a secure URL needs a certificate", () => {
    assert.match(
      failure(["--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://127.0.0.1:1"]).join(" "),
      /^1 TLS key\/cert .* must be provided for client url https/,
    );
  });

  test("ignores TLS settings on listeners without TLS, and warns as etcd does", () => {
    const { config: loaded, warnings } = load([
      "--cert-file=a",
      "--key-file=b",
      "--client-cert-auth",
      "--peer-auto-tls",
    ]);
    assert.equal(loaded.certFile, "a");
    assert.deepEqual(
      warnings.map(({ message, fields }) => [message.replace(/^.*; /, ""), ...Object.values(fields)]),
      [
        ["ignoring key and cert files", "http://localhost:2380"],
        ["ignoring key and cert files", "http://localhost:2379"],
        ["ignoring client cert auth for this URL", "http://localhost:2379"],
      ],
    );
  });

  test("warns about deprecated flags as etcd does, and ignores --v2-deprecation", () => {
    const { config: loaded, warnings } = load(["--max-snapshots=9", "--v2-deprecation=gone"]);
    assert.deepEqual([loaded.maxSnapshots, loaded.v2Deprecation], [9, "write-only"]);
    assert.match(
      warnings.map(({ message }) => message).join("\n"),
      /^--max-snapshots is .*\n--v2-deprecation is .*\.$/,
    );
  });

  test("AllAlpha and AllBeta apply to the gates that are not listed explicitly", () => {
    const on = (value: string): string[] =>
      featureGateStates(config(`--feature-gates=${value}`).featureGates).flatMap(({ name, isOn }) =>
        isOn ? [name] : [],
      );
    const beta = ["TxnModeWriteWithSharedBuffer", "FastLeaseKeepAlive"];
    assert.deepEqual(on(""), beta);
    const allAlpha = on("PriorityRequest=false,AllAlpha=true");
    assert.equal(allAlpha.length, 9);
    assert.ok(!allAlpha.includes("PriorityRequest") && !allAlpha.includes("AllBeta"));
    assert.deepEqual(on("AllBeta=false,FastLeaseKeepAlive=true"), ["FastLeaseKeepAlive"]);
  });

  test("log rotation settings follow lumberjack", () => {
    const rotation = (json: string): unknown =>
      logRotation(config("--enable-log-rotation", "--log-outputs=/x", `--log-rotation-config-json=${json}`));
    const defaults = { bytesMax: 100 << 20, daysMax: 0, backupsMax: 0, isLocalTime: false, isCompressed: false };
    assert.deepEqual(rotation("{}"), defaults);
    assert.deepEqual(rotation('{"maxsize":0,"maxage":null,"filename":"y"}'), defaults);
    assert.deepEqual(rotation('{"MaxSize":5,"maxage":2,"maxbackups":3,"localtime":true,"compress":true}'), {
      bytesMax: 5 << 20,
      daysMax: 2,
      backupsMax: 3,
      isLocalTime: true,
      isCompressed: true,
    });
    assert.equal(logRotation(config("--log-rotation-config-json=x")), null);
  });

  test("dials peers from the first advertised IP address that is not loopback", () => {
    const from = (urls: string, gate = "SetMemberLocalAddr=true"): string | undefined =>
      memberAddress(config(`--initial-advertise-peer-urls=${urls}`, `--feature-gates=${gate}`)).address;
    assert.equal(from("http://127.0.0.1:1,http://a.com:1,http://10.0.0.1:1,http://10.0.0.2:1"), "10.0.0.1");
    assert.equal(from("http://[fd00::1]:1"), "fd00::1");
    assert.equal(from("http://127.0.0.1:1,http://[::1]:1"), undefined);
    assert.equal(from("http://10.0.0.1:1", ""), undefined);
  });

  test("accepts discovery settings when discovery is not used", () => {
    assert.equal(config("--discovery-dial-timeout=9s", "--discovery-cert=a").discoveryDialTimeout, 9000);
  });

  test("accepts options that are explicitly set to their defaults", () => {
    config("--cert-file=", "--auto-tls=false", "--feature-gates=LeaseCheckpoint=false,FastLeaseKeepAlive=true");
  });

  test("enables feature gates by flag or environment variable, and checks their dependencies", () => {
    const stops = "StopGRPCServiceOnDefrag=true";
    assert.equal(config(`--feature-gates=${stops}`).featureGates, stops);
    assert.equal(load([], { ETCD_FEATURE_GATES: stops }).config.featureGates, stops);
    const checks = "InitialCorruptCheck=true,CompactHashCheck=true";
    assert.equal(config(`--feature-gates=${checks}`, "--corrupt-check-time=4h").corruptCheckTime, 4 * 3_600_000);
    const gates = "LeaseCheckpoint=true,LeaseCheckpointPersist=true";
    assert.equal(config(`--feature-gates=${gates}`).featureGates, gates);
    assert.equal(load([], { ETCD_FEATURE_GATES: gates }).config.featureGates, gates);
    assert.equal(hasFeature(config("--feature-gates=LeaseCheckpoint=true"), "LeaseCheckpoint"), true);
    assert.equal(hasFeature(config("--feature-gates=LeaseCheckpoint=true"), "LeaseCheckpointPersist"), false);
    assert.equal(hasFeature(config(), "LeaseCheckpoint"), false);
    assert.deepEqual(failure(["--feature-gates=LeaseCheckpointPersist=true"]), [
      1,
      "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint",
    ]);
    const warned = (value: string): string[] =>
      load([`--feature-gates=${value}`]).warnings.map(({ message }) => message);
    assert.equal(warned("LeaseCheckpoint=true").length, 1);
    assert.deepEqual(warned(gates), []);
  });

  test("accepts and ignores obsolete flags", () => {
    const { warnings } = load(["--force", "--max-result-buffer=5"]);
    assert.deepEqual(
      warnings.map(({ fields }) => fields["flag"]),
      ["force", "max-result-buffer"],
    );
  });
});

describe("environment", () => {
  test("sets options that have no flag on the command line", () => {
    const { config: loaded, warnings } = load(["--name=a"], { ETCD_SNAPSHOT_COUNT: "5", ETCD_PRE_VOTE: "false" });
    assert.deepEqual([loaded.name, loaded.snapshotCount, loaded.preVote], ["a", 5, false]);
    assert.equal(warnings.length, 2);
  });

  test("a variable conflicts with its flag, even if it is empty", () => {
    for (const value of ["b", "a", ""]) {
      assert.throws(
        () => loadConfig(["--name=a"], { ETCD_NAME: value }),
        (error) => error instanceof LoadError && error.fields["environment-variable"] === "ETCD_NAME",
      );
    }
  });

  test("an invalid value is not a usage error", () => {
    const texts: Env = {
      ETCD_HEARTBEAT_INTERVAL: 'invalid value "x" for ETCD_HEARTBEAT_INTERVAL: parse error',
      ETCD_PRE_VOTE: 'invalid value "x" for ETCD_PRE_VOTE: parse error',
      ETCD_INITIAL_CLUSTER_STATE: 'invalid value "x" for ETCD_INITIAL_CLUSTER_STATE: invalid value',
      ETCD_CONFIG_FILE: "open x: no such file or directory",
    };
    for (const [name, text] of Object.entries(texts)) assert.deepEqual(failure([], { [name]: "x" }), [1, text]);
  });

  test("warns about unknown and empty ETCD_ variables, but not about other variables", () => {
    const { warnings } = load([], { ETCD_NOPE: "1", ETCD_NAME: "", HOME: "/", ETCD_UNSUPPORTED_ARCH: "arm" });
    assert.deepEqual(
      warnings.map(({ message, fields }) => [message, fields["environment-variable"]]),
      [
        ["unrecognized environment variable", "ETCD_NOPE=(not shown)"],
        ["unrecognized environment variable", "ETCD_NAME="],
      ],
    );
  });

  test("does not log a password", () => {
    const { config: loaded, warnings } = load([], { ETCD_DISCOVERY_PASSWORD: "secret" });
    assert.equal(loaded.discoveryPassword, "secret");
    assert.doesNotMatch(JSON.stringify(warnings), /secret/);
  });
});

test("Bitnami's root password is rejected without being shown, unless another option enables authentication", () => {
  for (const name of ["ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"]) {
    for (const args of [[], ["--config-file=/dev/null"]])
      assert.match(failure(args, { [name]: "secret" })[1], new RegExp(`^${name} .*--auth-root-password-file`));
    const { warnings } = load(["--auth-root-password-file=password"], { [name]: "secret" });
    assert.doesNotMatch(JSON.stringify(warnings), /secret/);
    assert.deepEqual(load([], { [name]: "" }).warnings, []);
  }
});
