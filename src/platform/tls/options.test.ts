/** Tests of the TLS options that no end-to-end test sets. */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { after, test } from "node:test";
import { silentLogger as logger } from "../base/index.js";
import { temporaryDirOf } from "../base/temporary-dir.test-support.js";
import { loadConfig, type Config } from "../config/index.js";
import { Registry } from "../metrics/index.js";
import { CertificateAuthority } from "./authority.test-support.js";
import {
  CertificateExpiry,
  peerDialConfig,
  listenConfig,
  memberClientOptions,
  openClientTls,
  openPeerTls,
  type TlsFiles,
} from "./index.js";

const dir = temporaryDirOf({ after });
const authority = new CertificateAuthority(dir);
const own = authority.issue("own");
const presented = authority.issue("shown", { hosts: ["shown.test"] });
const config = (...flags: string[]): Config => (loadConfig(flags, {}) as { config: Config }).config;
const dependencies = { logger, expiry: new CertificateExpiry(new Registry()) };
const peers = (...flags: string[]): TlsFiles =>
  openPeerTls(config(`--peer-cert-file=${own.certFile}`, `--peer-key-file=${own.keyFile}`, ...flags), dependencies)!;

test("outgoing peer connections present --peer-client-cert-file", () => {
  const { settings, material } = peers(
    `--peer-client-cert-file=${presented.certFile}`,
    `--peer-client-key-file=${presented.keyFile}`,
  );
  assert.equal(String(peerDialConfig(settings, material).certificate), presented.certificate);
  assert.equal(String(peerDialConfig(settings, material).key), presented.key);
});

test("connections to other members' client URLs present --client-cert-file", () => {
  const options = memberClientOptions(
    config(`--client-cert-file=${presented.certFile}`, `--client-key-file=${presented.keyFile}`),
  );
  assert.deepEqual([String(options.cert), String(options.key)], [presented.certificate, presented.key]);
});

test("--peer-auto-tls generates a self-signed certificate and does not verify peers", () => {
  const files = openPeerTls(config("--peer-auto-tls", `--data-dir=${dir}`), dependencies)!;
  assert.equal(peerDialConfig(files.settings, files.material).trustedCas, null);
  assert.ok(new X509Certificate(files.material.certificate).validTo !== "");
});

test("--peer-cert-allowed-hostname and --peer-skip-client-san-verification", () => {
  const { settings, material } = peers(
    "--peer-cert-allowed-hostname=other.test,shown.test",
    "--peer-skip-client-san-verification",
  );
  for (const rules of [listenConfig(settings, material), peerDialConfig(settings, material)])
    assert.deepEqual(rules.allowedHostnames, ["other.test", "shown.test"]);
  assert.deepEqual([settings.skipsSanVerification, peers().settings.skipsSanVerification], [true, false]);
});

test("--client-cert-allowed-hostname, --client-cert-allowed-cn, versions and suites", () => {
  const edge = (...flags: string[]): ReturnType<typeof listenConfig> => {
    const files = config(`--cert-file=${own.certFile}`, `--key-file=${own.keyFile}`, ...flags);
    const { settings, material } = openClientTls(files, dependencies)!;
    return listenConfig(settings, material);
  };
  assert.deepEqual(edge("--client-cert-allowed-hostname=a.test,b.test").allowedHostnames, ["a.test", "b.test"]);
  assert.deepEqual(edge("--client-cert-allowed-cn=a,b").allowedCommonNames, ["a", "b"]);
  assert.equal(edge("--tls-min-version=TLS1.3").allowsTls12, false);
  const { allowsTls13, cipherSuites } = edge(
    "--tls-max-version=TLS1.2",
    "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
  );
  assert.deepEqual([allowsTls13, cipherSuites], [false, [0xc02b]]);
});
