import assert from "node:assert/strict";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { mkdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { silentLogger as logger } from "../base/index.js";
import { temporaryDirOf } from "../base/temporary-dir.test-support.js";
import { makeConfig, parseUrls, type OptionName } from "../config/index.js";
import { Registry } from "../metrics/index.js";
import { CertificateAuthority } from "./authority.test-support.js";
import { CertificateExpiry, openClientTls, openPeerTls, TlsError } from "./index.js";
import { pem } from "./x509.js";

const dir = temporaryDirOf({ after });
const config = (values: Partial<Record<OptionName, unknown>>) =>
  makeConfig(new Map(Object.entries({ "data-dir": join(dir, "data"), ...values }) as [OptionName, unknown][]));
const secureUrls = parseUrls("https://127.0.0.1:1");
const dependencies = () => ({ logger, expiry: new CertificateExpiry(new Registry()) });

test("auto TLS generates a certificate for the listen URLs and a matching key, only once", () => {
  const urls = parseUrls("https://127.0.0.1:1,https://[fd00::1]:1,https://localhost:1");
  const auto = config({ "auto-tls": true, "listen-client-urls": urls, "self-signed-cert-validity": 3 });
  const { certificate, key } = openClientTls(auto, dependencies())!.material;
  const generated = new X509Certificate(certificate);
  assert.ok(generated.checkPrivateKey(createPrivateKey(key)));
  assert.ok(generated.checkIP("127.0.0.1") && generated.checkIP("fd00::1") && generated.checkHost("localhost"));
  assert.equal(Math.round((Date.parse(generated.validTo) - Date.parse(generated.validFrom)) / 86_400_000), 3 * 365);
  assert.deepEqual(openClientTls(auto, dependencies())!.material.certificate, certificate);
  const keyFile = join(dir, "data", "fixtures", "client", "key.pem");
  assert.equal(statSync(keyFile).mode & 0o777, 0o600);
});

test("reports missing files with etcd's messages", () => {
  const errorMessage = (values: Partial<Record<OptionName, unknown>>): string => {
    try {
      openPeerTls(config(values), dependencies());
    } catch (error) {
      assert.ok(error instanceof TlsError);
      return error.message;
    }
    throw new Error("expected a TlsError");
  };
  assert.equal(errorMessage({ "peer-cert-file": "/a", "peer-key-file": "/b" }), "open /a: no such file or directory");
  assert.match(errorMessage({ "peer-cert-file": "/a" }), /^KeyFile and CertFile must both be present/);
  assert.equal(openPeerTls(config({}), dependencies()), null);
});

test("warns about an expired certificate, and rejects a CA file without certificates", () => {
  const authority = new CertificateAuthority(join(dir, "authority"));
  const { certFile, keyFile } = authority.issue("old", { from: new Date(0), days: 1 });
  const warned: unknown[] = [];
  const open = (trustedCaFile: string): unknown =>
    openPeerTls(
      config({ "peer-cert-file": certFile, "peer-key-file": keyFile, "peer-trusted-ca-file": trustedCaFile }),
      {
        ...dependencies(),
        logger: { ...logger, warn: (message, fields) => void warned.push([message, fields]) },
      },
    );
  open(authority.certFile);
  assert.deepEqual(warned, [
    ["a certificate has expired", { file: certFile, "not-after": "1970-01-02T00:00:00.000Z" }],
  ]);
  assert.throws(() => open(keyFile), new TlsError(`${keyFile} has no certificate`));
});

test("warns about an outdated revocation list, in DER and in PEM", () => {
  const authority = new CertificateAuthority(join(dir, "revoking"));
  const { certFile, keyFile } = authority.issue("server");
  const crlFile = join(dir, "revoked.crl");
  const loadCrl = (list: Buffer | string): [seconds: number, warned: unknown[]] => {
    writeFileSync(crlFile, list);
    const registry = new Registry();
    const warned: unknown[] = [];
    const warn = (message: string, fields?: object): void => void warned.push([message, fields]);
    const options = config({
      "cert-file": certFile,
      "key-file": keyFile,
      "trusted-ca-file": authority.certFile,
      "client-crl-file": crlFile,
      "listen-client-urls": secureUrls,
    });
    openClientTls(options, { logger: { ...logger, warn }, expiry: new CertificateExpiry(registry) });
    return [Number(new RegExp(`{file="${crlFile}"} (.*)`).exec(registry.text())?.[1]), warned];
  };
  const [old, later] = [new Date("2001-02-03T04:05:06Z"), new Date("2051-02-03T04:05:06Z")];
  const warning = ["a revocation list is out of date", { file: crlFile, "not-after": old.toISOString() }];
  const list = authority.revokeUntil(old, authority.issue("gone"));
  assert.deepEqual(loadCrl(list), [old.getTime() / 1000, [warning]]);
  assert.deepEqual(loadCrl(authority.revokeUntil(later)), [later.getTime() / 1000, []]);
  const both = pem("X509 CRL", authority.revokeUntil(later)) + pem("X509 CRL", list);
  assert.deepEqual(loadCrl(both), [old.getTime() / 1000, [warning]]);
  for (let length = 0; length < list.length; length += 7) assert.deepEqual(loadCrl(list.subarray(0, length))[1], []);
});

for (const [prefix, open] of [
  ["", openClientTls],
  ["peer-", openPeerTls],
] as const) {
  test(`an unusable file does not block the reload of the other ${prefix}TLS files`, async (t) => {
    t.mock.timers.enable({ apis: ["setInterval"] });
    const authority = new CertificateAuthority(join(dir, `${prefix}reload`));
    const { certFile, keyFile } = authority.issue("server");
    const crlFile = join(dir, `${prefix}reload.crl`);
    const list = authority.revoke();
    writeFileSync(crlFile, list);
    const options = config({
      [`listen-${prefix || "client-"}urls`]: secureUrls,
      [`${prefix}cert-file`]: certFile,
      [`${prefix}key-file`]: keyFile,
      [`${prefix}trusted-ca-file`]: authority.certFile,
      [`${prefix || "client-"}crl-file`]: crlFile,
    });
    let warned = (_fields: object | undefined): void => {};
    const files = open(options, { ...dependencies(), logger: { ...logger, warn: (_, fields) => warned(fields) } })!;
    t.after(() => files.close());
    files.onChange((material) => {
      if (Object.values(material).some((content) => String(content) === "malformed")) throw new Error("malformed");
    });
    /** Runs one poll, which must warn about `path`. */
    const reloadFailing = async (path: string): Promise<void> => {
      const fields = new Promise((resolve) => (warned = resolve));
      t.mock.timers.tick(1000);
      assert.ok(Object.values((await fields) as object).includes(path));
    };
    const failures = [
      [authority.certFile, () => writeFileSync(authority.certFile, "")],
      [authority.certFile, () => rmSync(authority.certFile)],
      [crlFile, () => writeFileSync(crlFile, "malformed")],
    ] as const;
    for (const [path, fail] of failures) {
      fail();
      const { certificate } = authority.issue("server");
      await reloadFailing(path);
      assert.equal(String(files.material.certificate), certificate);
      assert.equal(String(files.material.clientCertificate), certificate);
      assert.deepEqual(
        [String(files.material.trustedCas), files.material.revocationList],
        [authority.certificate, list],
      );
      writeFileSync(authority.certFile, authority.certificate);
    }
    const [before, revoked] = [files.material, authority.revoke(authority.issue("server"))];
    writeFileSync(crlFile, revoked);
    writeFileSync(keyFile, "malformed");
    await reloadFailing(keyFile);
    assert.deepEqual(files.material, { ...before, revocationList: revoked });
  });
}

mkdirSync(join(dir, "data"), { recursive: true });
