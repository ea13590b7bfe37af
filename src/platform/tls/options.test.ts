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
const keyPair = (prefix: string): string[] => [
  `--${prefix}cert-file=${own.certFile}`,
  `--${prefix}key-file=${own.keyFile}`,
];
const secure = (side: string): string[] => [
  `--listen-${side}-urls=https://127.0.0.1:1,http://127.0.0.1:2`,
  "--advertise-client-urls=http://127.0.0.1:2",
];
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
    `--peer-trusted-ca-file=${authority.certFile}`,
    "--peer-cert-allowed-hostname=other.test,shown.test",
    "--peer-skip-client-san-verification",
  );
  for (const rules of [listenConfig(settings, material), peerDialConfig(settings, material)])
    assert.deepEqual(rules.allowedHostnames, ["other.test", "shown.test"]);
  assert.deepEqual([settings.skipsSanVerification, peers().settings.skipsSanVerification], [true, false]);
});

test("--client-cert-allowed-hostname, --client-cert-allowed-cn, versions and suites", () => {
  const edge = (...flags: string[]): ReturnType<typeof listenConfig> => {
    const files = config(...secure("client"), ...keyPair(""), `--trusted-ca-file=${authority.certFile}`, ...flags);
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

for (const [side, prefix, open] of [
  ["client", "", openClientTls],
  ["peer", "peer-", openPeerTls],
] as const) {
  const [auth, ca] = [`--${prefix}client-cert-auth`, `--${prefix}trusted-ca-file=${authority.certFile}`];
  const filters = [`--${side}-crl-file=a`, `--${side}-cert-allowed-cn=a`, `--${side}-cert-allowed-hostname=a`];
  const start = (flags: readonly string[], environment = {}): unknown =>
    open(config(`--data-dir=${dir}`, ...flags), { ...dependencies, environment });

  test(`${auth} never trusts the public CAs`, () => {
    const flags = [...secure(side), ...keyPair(prefix), auth];
    const message = new RegExp(`^${auth} requires --${prefix}trusted-ca-file`);
    for (const environment of [{}, { SSL_CERT_FILE: "a" }, { SSL_CERT_DIR: "a" }])
      assert.throws(() => start(flags, environment), { message });
    assert.ok(start([...flags, ca]));
  });

  test(`rejects restrictions that would not apply to any ${side}`, () => {
    for (const flag of [auth, ca, ...filters])
      assert.throws(() => start([...secure(side), `--${prefix}auto-tls`, flag]), /has no effect with --.*auto-tls/);
    assert.throws(() => start([...keyPair(prefix), ca, auth]), /cert-auth has no effect without TLS/);
    assert.ok(start([...keyPair(prefix), ca]), "the CA file also verifies outgoing connections");
    for (const flag of filters) {
      if (side === "client") assert.throws(() => start([...keyPair(prefix), ca, flag]), /has no effect without TLS/);
      assert.throws(() => start([...secure(side), ...keyPair(prefix), flag]), /has no effect without --.*ca-file/);
    }
  });
}
