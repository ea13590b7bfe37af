/** Variations of a single certificate, which may be the leaf, an intermediate or the root. */
import { ECDH } from "node:crypto";
import { der, tag } from "../../../src/platform/tls/x509.test-support.js";
import { inDays, integer, isTrue, name, oid, sequence, text } from "./certificate.js";
import type { Draft, Extension, KeyType } from "./certificate.js";
import { altNames, loopback } from "./scenario.js";

type Change = (draft: Draft) => void;

const set =
  (fields: Partial<Draft>): Change =>
  (draft) =>
    void Object.assign(draft, fields);
const without =
  (id: string): Change =>
  (draft) =>
    void (draft.extensions = draft.extensions.filter((one) => one.id !== id));

const withExtension =
  (extension: Extension): Change =>
  (draft) => {
    without(extension.id)(draft);
    draft.extensions.push(extension);
  };

/** Sets the standard extension with OID 2.5.29.`arc`. */
const standard = (arc: number, value: Buffer, isCritical = false): Change =>
  withExtension({ id: `2.5.29.${arc}`, value, isCritical });
const names = (...list: readonly Buffer[]): Change => withExtension(altNames(...list));
const keyUsage = (...bytes: readonly number[]): Change => standard(15, der(tag.bitString, Buffer.from(bytes)), true);
const purposes = (...ids: readonly string[]): Change => standard(37, sequence(...ids.map(oid)));
const policies = (...ids: readonly string[]): Change =>
  standard(32, sequence(...ids.map((id) => sequence(oid(id)))), true);
const subtrees = (listTag: number, isCritical: boolean, bases: readonly Buffer[]): Change =>
  standard(30, sequence(der(listTag, ...bases.map((base) => sequence(base)))), isCritical);
const permits = (...bases: readonly Buffer[]): Change => subtrees(0xa0, true, bases);
const excludes = (...bases: readonly Buffer[]): Change => subtrees(0xa1, true, bases);

const email = (value: string): Buffer => text(0x81, value);
const dns = (value: string): Buffer => text(0x82, value);
const uri = (value: string): Buffer => text(0x86, value);
const ip = (...bytes: readonly number[]): Buffer => der(0x87, Buffer.from(bytes));
const local = [dns("localhost"), loopback];
const directoryName = der(0xa4, name("elsewhere"));
const [serverAuth, clientAuth, policyA, policyB] = [
  "1.3.6.1.5.5.7.3.1",
  "1.3.6.1.5.5.7.3.2",
  "1.3.6.1.4.1.32473.1",
  "1.3.6.1.4.1.32473.2",
] as const;
const accessInfo = {
  id: "1.3.6.1.5.5.7.1.1",
  value: sequence(sequence(oid("1.3.6.1.5.5.7.48.1"), uri("http://ocsp.test"))),
};
const distributionPoints = sequence(sequence(der(0xa0, der(0xa0, uri("http://crl.test")))));

function compressed(spki: Buffer): Buffer {
  const p256Bytes = 91;
  if (spki.length !== p256Bytes) return spki;
  const point = ECDH.convertKey(spki.subarray(-65), "prime256v1", undefined, undefined, "compressed") as Buffer;
  return sequence(spki.subarray(2, 23), der(tag.bitString, Buffer.of(0), point));
}

const keyTypes: readonly KeyType[] = [
  "rsa-512",
  "rsa-1024",
  "rsa-1536",
  "rsa-2048",
  "rsa-2056",
  "P-224",
  "P-384",
  "P-521",
  "secp256k1",
  "ed25519",
  "ed448",
];

/** Changes whose signatures are too slow to use in random combinations. */
export const slowChanges: Readonly<Record<string, Change>> = { "key rsa-8192": set({ keyType: "rsa-8192" }) };

// Every DNS name except localhost is either a wildcard or accompanied by the loopback address, so that the peer check
// never queries DNS.
export const certificateChanges: Readonly<Record<string, Change>> = {
  ...Object.fromEntries(keyTypes.map((keyType) => [`key ${keyType}`, set({ keyType })])),
  "compressed point": set({ publicKey: compressed }),
  ...Object.fromEntries(
    (["sha1", "sha224", "sha384", "sha512"] as const).map((hash) => [`signed with ${hash}`, set({ hash })]),
  ),
  "forged signature": set({ isForged: true }),
  "version 1": set({ version: 1 }),
  "version 2": set({ version: 2 }),
  "version 4": set({ version: 4 }),
  "serial 0": set({ serial: Buffer.of(0) }),
  "negative serial": set({ serial: Buffer.of(0x81, 1) }),
  "padded serial": set({ serial: Buffer.of(0, 1) }),
  "serial of 30 bytes": set({ serial: Buffer.alloc(30, 7) }),
  expired: set({ validity: [inDays(-9), inDays(-1)] }),
  "not yet valid": set({ validity: [inDays(1), inDays(9)] }),
  "valid until 9999": set({ validity: [inDays(-1), text(tag.generalizedTime, "99991231235959Z")] }),
  "valid until February 30": set({ validity: [inDays(-1), text(tag.utcTime, "490230000000Z")] }),
  "time without seconds": set({ validity: [text(tag.utcTime, "2001010000Z"), inDays(9)] }),
  "empty subject": set({ subject: sequence() }),
  "subject of the root": set({ subject: name("root") }),
  "subject localhost": set({ subject: name("localhost") }),
  "subject as T61String": set({ subject: name("caf\xe9", 0x14) }),
  "subject as BMPString": set({ subject: name("\0a\0b", 0x1e) }),
  "subject as UniversalString": set({ subject: name("\0\0\0a", 0x1c) }),
  "underscore in a PrintableString": set({ subject: name("a_b", 0x13) }),
  "asterisk in a PrintableString": set({ subject: name("*.a", 0x13) }),
  "invalid UTF-8 in the subject": set({ subject: name("\xff") }),
  "issuer in another encoding": set({ issuer: name("root", 0x13) }),
  "no key IDs": set({ hasKeyIds: false }),
  "wrong authority key ID": standard(35, sequence(der(0x80, Buffer.of(1, 2)))),
  "authority key ID with an old serial": standard(
    35,
    sequence(der(0xa1, der(0xa4, name("root"))), der(0x82, Buffer.of(77))),
  ),
  "critical authority key ID": standard(35, sequence(), true),
  "critical subject key ID": standard(14, der(tag.octetString, Buffer.of(1)), true),
  "no basic constraints": without("2.5.29.19"),
  "CA:FALSE": standard(19, sequence(), true),
  "CA:TRUE": standard(19, sequence(isTrue)),
  "CA:FALSE with a path length": standard(19, sequence(integer(0))),
  "path length 0": standard(19, sequence(isTrue, integer(0)), true),
  "path length 1": standard(19, sequence(isTrue, integer(1)), true),
  "negative path length": standard(19, sequence(isTrue, integer(0xff))),
  "key usage keyCertSign": keyUsage(2, 0x04),
  "key usage digitalSignature": keyUsage(7, 0x80),
  "key usage keyEncipherment": keyUsage(5, 0x20),
  "empty key usage": keyUsage(0),
  "for servers": purposes(serverAuth),
  "for clients": purposes(clientAuth),
  "for servers and clients": purposes(serverAuth, clientAuth),
  "for any purpose": purposes("2.5.29.37.0"),
  "for an unknown purpose": purposes(policyA),
  "empty list of purposes": purposes(),
  "unknown extension": withExtension({ id: policyA, value: Buffer.of(1) }),
  "unknown critical extension": withExtension({ id: policyA, value: sequence(), isCritical: true }),
  "critical Netscape type": withExtension({
    id: "2.16.840.1.113730.1.1",
    value: Buffer.of(3, 2, 6, 0xc0),
    isCritical: true,
  }),
  "duplicate extension": (draft) => void draft.extensions.push(accessInfo, accessInfo),
  "authority info access": withExtension(accessInfo),
  "critical authority info access": withExtension({ ...accessInfo, isCritical: true }),
  "critical CRL distribution points": standard(31, distributionPoints, true),
  "malformed CRL distribution points": standard(31, sequence(integer(1))),
  "policy A": policies(policyA),
  "policy B": policies(policyB),
  "any policy": policies("2.5.29.32.0"),
  "duplicate policy": policies(policyA, policyA),
  "requires a policy": standard(36, sequence(der(0x80, Buffer.of(0))), true),
  "inhibits policy mapping": standard(36, sequence(der(0x81, Buffer.of(0))), true),
  "inhibits any policy": standard(54, integer(0), true),
  "maps policy A to B": standard(33, sequence(sequence(oid(policyA), oid(policyB))), true),
  "no alternative names": without("2.5.29.17"),
  "names only localhost": names(dns("localhost")),
  "names only another address": names(ip(10, 0, 0, 1)),
  "names only a wildcard": names(dns("*.etcd")),
  "names an IPv4-mapped address": names(dns("localhost"), ip(...Array<number>(10).fill(0), 255, 255, 127, 0, 0, 1)),
  "names in upper case": names(dns("LOCALHOST"), dns("ONE.Etcd"), loopback),
  "names wildcards": names(...local, dns("*.etcd"), dns("*.example.test")),
  "names partial wildcards": names(dns("*"), dns("o*.etcd"), dns("*.*.etcd"), loopback),
  "names with a trailing dot": names(dns("localhost."), dns("one.etcd."), loopback),
  "names with an underscore": names(...local, dns("a_b.etcd")),
  "names an address as a DNS name": names(...local, dns("10.0.0.1")),
  "names in Latin-1": names(...local, dns("caf\xe9")),
  "names an address of 5 bytes": names(...local, ip(1, 2, 3, 4, 5)),
  "names an email and a URI": names(...local, email("app@example.test"), uri("spiffe://example.test/app")),
  "names an email and a URI in subdomains": names(
    ...local,
    email("a@x.example.test"),
    uri("https://u@x.example.test:1/"),
  ),
  "names a URN": names(...local, uri("urn:uuid:1")),
  "names a URI with an address": names(...local, uri("https://[::1]:2/")),
  "names a URI with a space": names(...local, uri("https://a b/")),
  "names a URI with a bad escape": names(...local, uri("https://a/%zz")),
  "names an email without a domain": names(...local, email("app")),
  "critical names of an unknown type": withExtension({ ...altNames(directoryName), isCritical: true }),
  "permits localhost": permits(dns("localhost")),
  "permits localhost and domains": permits(dns("LocalHost"), dns(".etcd"), dns("example.test")),
  "permits another domain": permits(dns("host")),
  "permits any domain": permits(dns("")),
  "permits loopback": permits(ip(127, 0, 0, 0, 255, 0, 0, 0)),
  "permits another network": permits(ip(10, 0, 0, 0, 255, 0, 0, 0)),
  "permits a network with a bad mask": permits(ip(127, 0, 0, 0, 255, 0, 255, 0)),
  "permits emails and URIs": permits(email("example.test"), uri("example.test")),
  "permits one mailbox": permits(email("app@EXAMPLE.test")),
  "permits a directory name": subtrees(0xa0, false, [directoryName]),
  "permits a directory name, critically": permits(directoryName),
  "permits a malformed domain": permits(dns("localhost"), dns("a..b")),
  "empty name constraints": standard(30, sequence()),
  "excludes localhost": excludes(dns("localhost")),
  "excludes a host below a wildcard": excludes(dns("two.etcd")),
  "excludes emails": excludes(email("example.test")),
  "excludes URIs": excludes(uri("example.test")),
  "excludes loopback": excludes(ip(127, 0, 0, 1, 255, 255, 255, 255)),
  "excludes IPv6": excludes(ip(...Array<number>(32).fill(0))),
};
