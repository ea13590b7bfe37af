/** What becomes of the options for certificates that no test of whole members sets. */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { silentLogger as logger } from "../base/index.js";
import { loadConfig, type Config } from "../config/index.js";
import { Registry } from "../metrics/index.js";
import { Authority } from "./authority.test-support.js";
import {
  CertificateExpiry,
  dialRules,
  listenRules,
  memberClientOptions,
  openClientTls,
  openPeerTls,
  type TlsFiles,
} from "./index.js";

const folder = mkdtempSync(join(tmpdir(), "etcd-tls-options-"));
after(() => rmSync(folder, { recursive: true }));
const authority = new Authority(folder);
const own = authority.issue("own");
const shown = authority.issue("shown", { hosts: ["shown.test"] });
const config = (...flags: string[]): Config => (loadConfig(flags, {}) as { config: Config }).config;
const surroundings = { logger, expiry: new CertificateExpiry(new Registry()) };
const peers = (...flags: string[]): TlsFiles =>
  openPeerTls(config(`--peer-cert-file=${own.certFile}`, `--peer-key-file=${own.keyFile}`, ...flags), surroundings)!;

test("outgoing peer connections present --peer-client-cert-file", () => {
  const { settings, material } = peers(
    `--peer-client-cert-file=${shown.certFile}`,
    `--peer-client-key-file=${shown.keyFile}`,
  );
  assert.equal(String(dialRules(settings, material).certificate), shown.certificate);
  assert.equal(String(dialRules(settings, material).key), shown.key);
});

test("connections to other members' client URLs present --client-cert-file", () => {
  const options = memberClientOptions(
    config(`--client-cert-file=${shown.certFile}`, `--client-key-file=${shown.keyFile}`),
  );
  assert.deepEqual([String(options.cert), String(options.key)], [shown.certificate, shown.key]);
});

test("--peer-auto-tls generates a self-signed certificate and does not verify peers", () => {
  const files = openPeerTls(config("--peer-auto-tls", `--data-dir=${folder}`), surroundings)!;
  assert.equal(dialRules(files.settings, files.material).trustedCas, null);
  assert.ok(new X509Certificate(files.material.certificate).validTo !== "");
});

test("--peer-cert-allowed-hostname and --peer-skip-client-san-verification", () => {
  const { settings, material } = peers(
    "--peer-cert-allowed-hostname=other.test,shown.test",
    "--peer-skip-client-san-verification",
  );
  for (const rules of [listenRules(settings, material), dialRules(settings, material)])
    assert.deepEqual(rules.allowedHostnames, ["other.test", "shown.test"]);
  assert.deepEqual([settings.skipsHosts, peers().settings.skipsHosts], [true, false]);
});

test("--client-cert-allowed-hostname, --client-cert-allowed-cn, versions and suites", () => {
  const edge = (...flags: string[]): ReturnType<typeof listenRules> => {
    const files = config(`--cert-file=${own.certFile}`, `--key-file=${own.keyFile}`, ...flags);
    const { settings, material } = openClientTls(files, surroundings)!;
    return listenRules(settings, material);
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
