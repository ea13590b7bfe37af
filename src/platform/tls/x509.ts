/**
 * A minimal X.509 certificate generator, because Node has none. It supports P-256 keys and only what --auto-tls and
 * tests need.
 */
import { randomBytes, sign, type KeyObject } from "node:crypto";
import { isIP, isIPv4 } from "node:net";
import { canonicalHost, withoutZone } from "../base/index.js";

export const tag = {
  integer: 0x02,
  bitString: 0x03,
  octetString: 0x04,
  oid: 0x06,
  enumerated: 0x0a,
  utf8String: 0x0c,
  utcTime: 0x17,
  generalizedTime: 0x18,
  sequence: 0x30,
  set: 0x31,
} as const;

const dayMs = 24 * 3_600_000;
const derTrue = Buffer.from([0x01, 0x01, 0xff]);
const ecdsaWithSha256 = "2a8648ce3d040302";

export interface CertificateOptions {
  /** The subject's public key. */
  readonly publicKey: KeyObject;
  readonly commonName?: string;
  /** DNS names and IP addresses for the subject alternative names. */
  readonly hosts?: readonly string[];
  /** The issuer's common name. Defaults to `commonName`, for a self-signed certificate. */
  readonly issuerName?: string;
  readonly issuerKey: KeyObject;
  readonly isCa?: boolean;
  readonly from?: Date;
  readonly days: number;
}

/** Encodes one DER value with the given tag and contents. */
export function der(tagByte: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts);
  const { length } = content;
  const size = length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.from([tagByte, ...size]), content]);
}

const objectId = (hex: string): Buffer => der(tag.oid, Buffer.from(hex, "hex"));

export function time(at: Date): Buffer {
  const digits = at.toISOString().replace(/[-:T]|\.\d+/g, "");
  return at.getUTCFullYear() < 2050
    ? der(tag.utcTime, Buffer.from(digits.slice(2)))
    : der(tag.generalizedTime, Buffer.from(digits));
}

/** Encodes a distinguished name with the organization "etcd" and, unless it is empty, the common name. */
export function distinguishedName(commonName: string): Buffer {
  const attribute = (id: string, value: string): Buffer =>
    der(tag.set, der(tag.sequence, objectId(id), der(tag.utf8String, Buffer.from(value))));
  return der(
    tag.sequence,
    attribute("55040a", "etcd"),
    ...(commonName === "" ? [] : [attribute("550403", commonName)]),
  );
}

export function pem(label: string, bytes: Buffer): string {
  const lines = bytes.toString("base64").replace(/.{1,64}/g, "$&\n");
  return `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`;
}

/** Signs `content`, and encodes the sequence of content, signature algorithm and signature. */
export function signed(content: Buffer, key: KeyObject): Buffer {
  const signature = der(tag.bitString, Buffer.from([0]), sign("sha256", content, key));
  return der(tag.sequence, content, signatureAlgorithm, signature);
}

export const signatureAlgorithm = der(tag.sequence, objectId(ecdsaWithSha256));

function extension(id: string, isCritical: boolean, value: Buffer): Buffer {
  return der(tag.sequence, objectId(id), ...(isCritical ? [derTrue] : []), der(tag.octetString, value));
}

function addressBytes(ip: string): Buffer {
  if (isIPv4(ip)) return Buffer.from(ip.split(".").map(Number));
  const [head = "", tail = ""] = canonicalHost(ip).split("::");
  const groups = (text: string): number[] => (text === "" ? [] : text.split(":").map((group) => parseInt(group, 16)));
  const [before, after] = [groups(head), groups(tail)];
  const all = [...before, ...Array<number>(8 - before.length - after.length).fill(0), ...after];
  return Buffer.from(all.flatMap((group) => [group >> 8, group & 0xff]));
}

const generalName = (host: string): Buffer =>
  isIP(host) === 0 ? der(0x82, Buffer.from(host)) : der(0x87, addressBytes(withoutZone(host)));

function extensionsOf({ isCa = false, hosts = [] }: CertificateOptions): Buffer {
  // Key usage: digitalSignature, plus keyCertSign and cRLSign for a CA, or keyEncipherment otherwise.
  const usage = Buffer.from(isCa ? [1, 0x86] : [5, 0xa0]);
  const [serverAuth, clientAuth] = ["2b06010505070301", "2b06010505070302"].map(objectId);
  return der(
    tag.sequence,
    extension("551d0f", true, der(tag.bitString, usage)),
    extension("551d13", true, der(tag.sequence, ...(isCa ? [derTrue] : []))),
    ...(isCa ? [] : [extension("551d25", false, der(tag.sequence, serverAuth!, clientAuth!))]),
    ...(hosts.length > 0 ? [extension("551d11", false, der(tag.sequence, ...hosts.map(generalName)))] : []),
  );
}

/** Creates a certificate and returns it as PEM. */
export function makeCertificate(options: CertificateOptions): string {
  const { publicKey, commonName = "", issuerName = commonName, issuerKey, from = new Date(), days } = options;
  const serial = randomBytes(16);
  // Keep the serial number positive and free of leading zero bytes.
  serial[0] = (serial[0]! & 0x7f) | 0x40;
  const content = der(
    tag.sequence,
    der(0xa0, der(tag.integer, Buffer.from([2]))),
    der(tag.integer, serial),
    signatureAlgorithm,
    distinguishedName(issuerName),
    der(tag.sequence, time(from), time(new Date(from.getTime() + days * dayMs))),
    distinguishedName(commonName),
    publicKey.export({ type: "spki", format: "der" }),
    der(0xa3, extensionsOf(options)),
  );
  return pem("CERTIFICATE", signed(content, issuerKey));
}
