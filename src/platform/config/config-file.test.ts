/** Tests of configuration files. The expectations are the observed behavior of etcd 3.7.4. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { temporaryDirOf } from "../base/temporary-dir.test-support.js";
import type { Config } from "./config.js";
import { securityOptions } from "./dropped-settings.js";
import { options } from "./options.js";
import { config, failure, load } from "./load.test-support.js";
import { invalidFiles } from "./invalid-configs.test-support.js";

describe("configuration file", () => {
  const dir = temporaryDirOf({ after });
  const file = (text: string | Uint8Array): string => {
    const path = join(dir, "etcd.yaml");
    writeFileSync(path, text);
    return path;
  };
  const fromFile = (text: string | Uint8Array, ...args: string[]): Config =>
    config("--config-file", file(text), ...args);
  const errorFor = (text: string | Uint8Array): string => {
    const [code, message] = failure([`--config-file=${file(text)}`]);
    assert.equal(code, 1);
    return message;
  };

  test("accepts YAML or JSON, with case-insensitive flag names as keys", () => {
    assert.equal(fromFile("name: a\n").name, "a");
    assert.equal(fromFile('{"name": "a", "snapshot-count": 7}').snapshotCount, 7);
    assert.equal(fromFile("NAME: a\n").name, "a");
    assert.equal(fromFile("").name, "default");
    assert.equal(fromFile("name:\n").name, "default");
    assert.equal(fromFile("nope: 1\nversion: true\n").name, "default");
  });

  test("ignores other flags and environment variables, but still rejects invalid flags", () => {
    const path = file("snapshot-count: 7\n");
    const { config: loaded, warnings } = load(["--config-file", path, "--name=b"], {
      ETCD_MAX_WALS: "1",
      ETCD_NAME: "c",
    });
    assert.deepEqual([loaded.snapshotCount, loaded.name, loaded.maxWals], [7, "default", 5]);
    assert.deepEqual(warnings[0]?.fields, { path, "ignored-flags": ["name"] });
    const { config: again, warnings: lines } = load([], { ETCD_CONFIG_FILE: path });
    assert.equal(again.snapshotCount, 7);
    assert.deepEqual([lines[0]?.level, lines[0]?.fields], ["info", { path }]);
    assert.equal(failure(["--config-file", path, "--nope"])[0], 2);
  });

  test("durations are whole nanoseconds", () => {
    assert.equal(fromFile("grpc-keepalive-interval: 600000000000\n").grpcKeepaliveInterval, 600_000);
    assert.equal(fromFile("warning-apply-duration: 1\n").warningApplyDuration, 1e-6);
    assert.match(errorFor("warning-apply-duration: 10m\n"), /whole number of nanoseconds/);
    assert.match(errorFor('warning-apply-duration: "100"\n'), /whole number of nanoseconds/);
    assert.equal(fromFile("heartbeat-interval: 50\n").heartbeatInterval, 50);
  });

  test("types are strict", () => {
    for (const text of [
      "name: 5",
      "name: true",
      'pre-vote: "false"',
      "pre-vote: 0",
      'snapshot-count: "5"',
      "snapshot-count: 1.5",
      "heartbeat-interval: 50ms",
      "heartbeat-interval: -5",
      "auto-compaction-retention: 5",
      "log-outputs: stderr",
      "listen-metrics-urls: [http://127.0.0.1:1]",
      "initial-cluster-state: weird",
      "listen-client-urls: ftp://x:1",
      "feature-gates: Nope=true",
      "feature-gates: {LeaseCheckpoint: true}",
    ]) {
      assert.ok(errorFor(`${text}\n`).startsWith(`${text.split(":")[0]} in `), text);
    }
  });

  test("feature gates", () => {
    const gates = "LeaseCheckpoint=true,LeaseCheckpointPersist=true";
    assert.equal(fromFile(`feature-gates: "${gates}"\n`).featureGates, gates);
    const stops = "StopGRPCServiceOnDefrag=true";
    assert.equal(fromFile(`feature-gates: ${stops}\n`).featureGates, stops);
    assert.match(errorFor("feature-gates: LeaseCheckpointPersist=true\n"), /requires enabling feature gate/);
  });

  test("follows YAML 1.1", () => {
    assert.equal(fromFile("pre-vote: no\n").preVote, false);
    assert.equal(fromFile("max-request-bytes: 0x10000\n").maxRequestBytes, 65536);
    assert.equal(fromFile("max-request-bytes: 010\n").maxRequestBytes, 8);
    assert.equal(fromFile("snapshot-count: 1e3\n").snapshotCount, 1000);
    assert.match(errorFor("{"), /^error converting YAML to JSON: yaml: line 1: /);
    assert.equal(fromFile("name: a\nname: b\n").name, "b", "the last duplicate key wins");
    assert.equal(
      fromFile("name: a\nName: b\nNAME: c\n").name,
      "a",
      "of keys that differ only in case, the last in byte order wins",
    );
  });

  test("nested keys", () => {
    assert.equal(fromFile("client-transport-security:\n  cert-file: a\n").certFile, "a");
    assert.equal(fromFile("peer-transport-security: {auto-tls: true}\n").peerAutoTls, true);
    assert.equal(fromFile("discovery-config: {secure: {cert: a}}\n").discoveryCert, "a");
    assert.equal(fromFile("socket-options: {reuse-port: true}\n").socketReusePort, true);
    assert.deepEqual(fromFile("log-outputs: [stderr, /dev/null]\n").logOutputs, ["stderr", "/dev/null"]);
  });

  test("reads non-ASCII characters in every encoding", () => {
    const text = "\ufeffname: é😀\n";
    const bigEndian = Buffer.from(text, "utf16le").swap16();
    for (const content of [text, Buffer.from(text, "utf16le"), bigEndian]) assert.equal(fromFile(content).name, "é😀");
  });

  for (const [what, [content, text]] of Object.entries(invalidFiles))
    test(`fails with etcd's message: ${what}`, () => assert.equal(errorFor(content), text));

  test("rejects a file or group that is not a mapping", () => {
    for (const text of ["hello", "- name: a", "42", "client-transport-security: a", "socket-options: [reuse-port]"])
      assert.match(errorFor(text), /expected a mapping of keys to values, got /, text);
  });

  test("reads only the first document, and uses the defaults if it is empty", () => {
    assert.equal(fromFile("name: a\n---\nname: b\n").name, "a");
    for (const text of ["", "# nothing\n", "---\n", "{}", "null"]) assert.equal(fromFile(text).name, "default", text);
  });

  test("resolves plain scalars as go-yaml does", () => {
    assert.equal(fromFile("name: 2024-01-01\n").name, "2024-01-01");
    assert.equal(fromFile("name: 12:30\n").name, "12:30");
    assert.equal(fromFile("quota-backend-bytes: 9223372036854775807\n").quotaBackendBytes, Number.MAX_SAFE_INTEGER);
    assert.match(errorFor("quota-backend-bytes: 9223372036854775808\n"), /out of range/);
  });

  test("accepts multi-line lists as in etcd's sample file", () => {
    const suites = "cipher-suites: [\n  TLS_AES_128_GCM_SHA256,\n  TLS_AES_256_GCM_SHA384\n]\n";
    assert.deepEqual(fromFile(suites).cipherSuites, ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384"]);
    const urls = "listen-client-urls: HTTP://127.0.0.1:2,\n  http://127.0.0.1:1, http://127.0.0.1:2\n";
    const texts = fromFile(urls).listenClientUrls.map(({ text }) => text);
    assert.deepEqual(texts, ["http://127.0.0.1:1", "http://127.0.0.1:2"]);
  });

  test("advertise-client-urls is optional even if listen-client-urls is set", () => {
    const { listenClientUrls, advertiseClientUrls } = fromFile("listen-client-urls: http://127.0.0.1:1\n");
    assert.deepEqual(
      [...listenClientUrls, ...advertiseClientUrls].map(({ text }) => text),
      ["http://127.0.0.1:1", "http://localhost:2379"],
    );
  });

  test("rejects malformed text instead of altering a value", () => {
    const latin1 = Buffer.from("name: caf\xe9\n", "latin1");
    assert.match(JSON.stringify(failure([`--config-file=${file(latin1)}`])), /not valid UTF-8/);
    const loneSurrogate = Buffer.from("\ufeffname: \ud800\n", "utf16le");
    assert.match(JSON.stringify(failure([`--config-file=${file(loneSurrogate)}`])), /not valid UTF-16LE/);
  });

  test("ignores keys of flag-only options and of older versions", () => {
    const text = "discovery-fallback: proxy\nproxy: on\nraft-read-timeout: x\nv2-deprecation: not-yet\n";
    assert.equal(fromFile(text).discoveryFallback, "exit");
  });

  test("reads the revocation lists", () => {
    const { clientCrlFile, peerCrlFile } = fromFile("client-crl-file: a\npeer-crl-file: b\n");
    assert.deepEqual([clientCrlFile, peerCrlFile], ["a", "b"]);
  });

  test("rejects a security key that would have no effect, and names the right one", () => {
    const [client, peer] = ["client-transport-security", "peer-transport-security"];
    for (const [text, advice] of [
      ["client-cert-auth: true", `the key client-cert-auth under ${client}`],
      [`client-cert-auth: true\n${peer}: {client-cert-auth: true}`, `the key client-cert-auth under ${client}`],
      ["peer-trusted-ca-file: a", `the key trusted-ca-file under ${peer}`],
      ["allowed-cn: [a]", `the key allowed-cn under ${client}`],
      ["crl-file: a", "the top-level key client-crl-file"],
      ["auth_root_password_file: a", "the top-level key auth-root-password-file"],
      ["backupEncryptionKeyFile: a", "the top-level key backup-encryption-key-file"],
      ["discovery-cacert: a", "the key cacert under secure under discovery-config"],
      [`${peer}: {crl-file: a}`, "the top-level key peer-crl-file"],
      [`${peer}: {peer-cert-allowed-cn: a}`, `the key allowed-cn under ${peer}`],
      [`${client}: {ca-file: a}`, `the key trusted-ca-file under ${client}`],
      [`${client}: {tls-min-version: TLS1.3}`, "the top-level key tls-min-version"],
      [`${client}: {client-cert-auht: true}`, "is not a TLS setting"],
      [`${client}: {client-cert-auth: true}\n${client}: {cert-file: a}`, `the key client-cert-auth under ${client}`],
      ["client_transport_security: {trusted-ca-file: a}", `the key trusted-ca-file under ${client}`],
    ] as const)
      assert.ok(errorFor(text).endsWith(advice), `${text}: ${errorFor(text)}`);
  });

  test("rejects every security flag and variable that the file would override", () => {
    const path = file("name: a\n");
    for (const name of securityOptions) {
      const { isBoolean, default: usual } = options[name];
      const value = isBoolean
        ? String(!usual)
        : name === "cors"
          ? "http://a:1"
          : name === "backup-s3-sse"
            ? "AES256"
            : "7";
      const variable = `ETCD_${name.toUpperCase().replaceAll("-", "_")}`;
      assert.ok(failure(["--config-file", path, `--${name}=${value}`])[1].startsWith(`--${name} has no effect`), name);
      assert.ok(
        failure(["--config-file", path], { [variable]: value })[1].startsWith(`${variable} has no effect`),
        name,
      );
    }
  });

  test("accepts a redundant or empty security setting", () => {
    const group = "peer-transport-security: {ca-file: a, trusted-ca-file: a, peer-client-cert-auth: true, other: }";
    const text = `${group}\nclient-cert-auth: false\ncert-file: ""\nsidecar: {cert-file: b}\n`;
    assert.equal(fromFile(text, "--peer-trusted-ca-file=a", "--auth-token=simple").peerTrustedCaFile, "a");
  });

  test("an empty string selects the default for lists and choices", () => {
    const text = ["cors", "host-whitelist", "initial-cluster-state", "listen-peer-urls", "feature-gates"]
      .map((key) => `${key}: ""\n`)
      .join("");
    const { cors, hostWhitelist, initialClusterState, listenPeerUrls } = fromFile(text);
    assert.deepEqual([cors, hostWhitelist, initialClusterState], [[], ["*"], "new"]);
    assert.equal(listenPeerUrls[0]?.text, "http://localhost:2380");
  });
});
