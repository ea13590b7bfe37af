import assert from "node:assert/strict";
import { generateKeyPairSync, X509Certificate, type KeyObject } from "node:crypto";
import { test } from "node:test";
import { JwtKeyError, readKey } from "./jwt-keys.js";

const rsa = generateKeyPairSync("rsa", { modulusLength: 1024 });
const ec = generateKeyPairSync("ec", { namedCurve: "P-256" });
const ed = generateKeyPairSync("ed25519");
const labels = [
  "PRIVATE KEY",
  "RSA PRIVATE KEY",
  "EC PRIVATE KEY",
  "PUBLIC KEY",
  "RSA PUBLIC KEY",
  "CERTIFICATE",
  "X-1",
];
const certificate = new X509Certificate(`-----BEGIN CERTIFICATE-----
MIIBcjCCARegAwIBAgIUcPiSnT6ZUBpPKxhpk5q8IM6gPLkwCgYIKoZIzj0EAwIw
DjEMMAoGA1UEAwwDand0MB4XDTI2MTIzMTAxMDczMloXDTI3MDEzMDAxMDczMlow
DjEMMAoGA1UEAwwDand0MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAERYux8tR6
GA0qhXWLv9kleZqzXu9/+QckUBn0b6QuHWuHdtMeaIxGsDhZatnhrQW7uWPRQEiy
qKfEnwGnWLtIHKNTMFEwHQYDVR0OBBYEFFytPmeEZDcvvEamaaVOdR5EhJiLMB8G
A1UdIwQYMBaAFFytPmeEZDcvvEamaaVOdR5EhJiLMA8GA1UdEwEB/wQFMAMBAf8w
CgYIKoZIzj0EAwIDSQAwRgIhAP9K8UOmJ7LBBxLG/KoiBUCZ2zoUCBKvPO8aUzq5
3WOoAiEAkgrhUkqZqD/KzpJezaAdMStjNivQn88zNgJvz+qD7RM=
-----END CERTIFICATE-----`);

const pem = (label: string, der: Buffer, headers = ""): string =>
  `-----BEGIN ${label}-----\n${headers}${der.toString("base64").replace(/.{1,64}/g, "$&\n")}-----END ${label}-----\n`;

function assertReads(text: string, key: KeyObject): void {
  const half = key.type === "private" ? "private" : "public";
  assert.ok(readKey(Buffer.from(text), half, key.asymmetricKeyType!)!.equals(key), text);
}

test("reads every key format under every PEM label", () => {
  const formats = [
    [rsa.privateKey, ["pkcs1", "pkcs8"]],
    [rsa.publicKey, ["pkcs1", "spki"]],
    [ec.privateKey, ["sec1", "pkcs8"]],
    [ec.publicKey, ["spki"]],
    [ed.privateKey, ["pkcs8"]],
    [ed.publicKey, ["spki"]],
  ] as const;
  for (const label of labels) {
    for (const [key, types] of formats)
      for (const type of types) assertReads(pem(label, key.export({ type, format: "der" })), key);
    assertReads(pem(label, certificate.raw), certificate.publicKey);
  }
});

test("skips headers, surrounding text and blocks without a key", () => {
  const der = ec.privateKey.export({ type: "sec1", format: "der" });
  const block = pem("EC PRIVATE KEY", der);
  assertReads(pem("EC PRIVATE KEY", der, "Comment: tokens\n\n"), ec.privateKey);
  assertReads(`\uFEFFBag Attributes\n${block}end`.replaceAll("\n", "\r\n"), ec.privateKey);
  assertReads(pem("EC PARAMETERS", Buffer.from("06082a8648ce3d030107", "hex")) + block, ec.privateKey);
  assertReads(block, ec.publicKey);
});

test("rejects a file without a usable key", () => {
  const encrypted = ec.privateKey.export({ type: "pkcs8", format: "pem", cipher: "aes-128-cbc", passphrase: "p" });
  const otherType = ed.privateKey.export({ type: "pkcs8", format: "pem" });
  for (const text of ["key", encrypted, otherType, ec.publicKey.export({ type: "spki", format: "pem" })])
    assert.throws(() => readKey(Buffer.from(text), "private", "ec"), JwtKeyError);
});
