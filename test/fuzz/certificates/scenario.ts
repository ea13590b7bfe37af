/**
 * Describes a test scenario (a PKI and its TLS options) and generates its files. Variations modify a valid default
 * scenario.
 */
import type { KeyObject } from "node:crypto";
import { der, pem, tag } from "../../../src/platform/tls/x509.test-support.js";
import { encodeCertificate, inDays, integer, isTrue, keyOf, name, sequence, signed, text } from "./certificate.js";
import type { Draft, Extension } from "./certificate.js";

/** A certificate and its issuer. */
export type Link = readonly [subject: Draft, issuer: Draft];

export interface Scenario {
  /** The certificate path, from the leaf to the root. */
  readonly path: Draft[];
  /** `presented` selects the links that go into the certificate file, and `trusted` those that go into the CA file. */
  presented: (path: readonly Link[]) => readonly Link[];
  trusted: (path: readonly Link[]) => readonly Link[];
  encodeKey: (key: KeyObject) => string;
  /** Applied to the text of each file. */
  readonly edits: Record<FileName, ((file: string) => string)[]>;
  revoked: readonly Buffer[] | null;
  crlFormat: "der" | "pem" | "version 1" | "truncated" | "empty";
  serverName: string;
  allowedHostnames: readonly string[];
  allowedCommonNames: readonly string[];
  isTls12: boolean;
}

export type FileName = "certificate" | "key" | "trusted";

export interface Files
  extends
    Readonly<Record<FileName | "ownCertificate" | "ownKey", Buffer>>,
    Pick<Scenario, "serverName" | "allowedHostnames" | "allowedCommonNames" | "isTls12"> {
  readonly crl: Buffer | null;
  /** The same CRL in the only format that etcd reads (see docs/security.md). */
  readonly crlForEtcd: Buffer | null;
}

export const loopback = der(0x87, Buffer.of(127, 0, 0, 1));
export const altNames = (...names: readonly Buffer[]): Extension => ({ id: "2.5.29.17", value: sequence(...names) });

export function draft(owner: string, serial: number, isCa: boolean): Draft {
  const extensions = isCa
    ? [{ id: "2.5.29.19", value: sequence(isTrue), isCritical: true }]
    : [altNames(text(0x82, "localhost"), loopback)];
  const identity = { owner, subject: name(owner), serial: Buffer.of(1, serial) };
  const validity = [inDays(-1), inDays(30)] as const;
  return { ...identity, keyType: "P-256", version: 3, validity, extensions, hash: "sha256", hasKeyIds: true };
}

export function defaultScenario(intermediates: number): Scenario {
  const issuers = Array.from({ length: intermediates }, (_, i) => draft(`intermediate${i}`, 2 + i, true));
  return {
    path: [draft("leaf", 1, false), ...issuers, draft("root", 9, true)],
    presented: (path) => path.slice(0, -1),
    trusted: (path) => path.slice(-1),
    encodeKey: (key) => String(key.export({ type: "pkcs8", format: "pem" })),
    edits: { certificate: [], key: [], trusted: [] },
    revoked: null,
    crlFormat: "der",
    serverName: "localhost",
    allowedHostnames: [],
    allowedCommonNames: [],
    isTls12: false,
  };
}

function encodeCrl(serials: readonly Buffer[], format: Scenario["crlFormat"]): Buffer {
  const issuer = draft("root", 9, true);
  const entries = serials.map((serial) => sequence(der(tag.integer, serial), inDays(-1)));
  const list = signed(issuer, issuer, (algorithm) => [
    ...(format === "version 1" ? [] : [integer(1)]),
    algorithm,
    issuer.subject,
    inDays(-1),
    ...(entries.length > 0 ? [inDays(1), sequence(...entries)] : []),
  ]);
  if (format === "pem") return Buffer.from(`Certificate Revocation List (CRL):\n${pem("X509 CRL", list)}`);
  return format === "truncated" ? list.subarray(0, -9) : format === "empty" ? Buffer.alloc(0) : list;
}

const own = draft("member", 20, false);
const ownCertificate = Buffer.from(pem("CERTIFICATE", encodeCertificate(own, own)));
const ownKey = Buffer.from(keyOf(own).key.export({ type: "pkcs8", format: "pem" }));

export function filesOf(scenario: Scenario): Files {
  const { path, revoked, crlFormat, serverName, allowedHostnames, allowedCommonNames, isTls12 } = scenario;
  const links = path.map((one, i): Link => [one, path[i + 1] ?? one]);
  // Signatures are randomized, and a certificate that is in both files must be identical in them.
  const encoded = new Map<Link, string>();
  const pemOf = (link: Link): string =>
    encoded.get(link) ?? encoded.set(link, pem("CERTIFICATE", encodeCertificate(...link))).get(link)!;
  const file = (which: FileName, content: string): Buffer =>
    Buffer.from(scenario.edits[which].reduce((edited, edit) => edit(edited), content));
  const isExtension = crlFormat === "pem" || crlFormat === "version 1";
  return {
    certificate: file("certificate", scenario.presented(links).map(pemOf).join("")),
    key: file("key", scenario.encodeKey(keyOf(path[0]!).key)),
    trusted: file("trusted", scenario.trusted(links).map(pemOf).join("")),
    crl: revoked && encodeCrl(revoked, crlFormat),
    crlForEtcd: revoked && encodeCrl(revoked, isExtension ? "der" : crlFormat),
    ...{ ownCertificate, ownKey, serverName, allowedHostnames, allowedCommonNames, isTls12 },
  };
}
