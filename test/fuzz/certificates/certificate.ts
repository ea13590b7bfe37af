/** Encodes certificates, including malformed ones. Keys are generated once per process and shared between scenarios. */
import { constants, createHash, createPrivateKey, createPublicKey, generateKeyPairSync, sign } from "node:crypto";
import type { KeyObject } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { der, tag, time } from "../../../src/platform/tls/x509.test-support.js";
import { packageRoot } from "../../support/index.js";

export const directory = join(packageRoot, "test", "fuzz", "certificates");

export type KeyType = `rsa-${number}` | `P-${number}` | "secp256k1" | "ed25519" | "ed448";

export interface Extension {
  readonly id: string;
  readonly value: Buffer;
  readonly isCritical?: boolean;
}

/** A certificate before it is signed. */
export interface Draft {
  /** Drafts with the same owner and key type have the same key. */
  owner: string;
  keyType: KeyType;
  subject: Buffer;
  /**
   * Overrides the issuer name, which is normally the issuer's subject. `publicKey` likewise overrides the encoding of
   * the key.
   */
  issuer?: Buffer;
  publicKey?: (spki: Buffer) => Buffer;
  version: number;
  serial: Buffer;
  validity: readonly [Buffer, Buffer];
  extensions: Extension[];
  hash: keyof typeof hashes;
  /** Selects RSA-PSS, if the issuer has an RSA key. */
  saltBytes?: number;
  hasKeyIds: boolean;
  isForged?: boolean;
}

/** The last arcs of each hash's OIDs: for RSA signatures, for ECDSA signatures, and for the hash itself. */
const hashes = {
  sha1: ["5", "1", "4"],
  sha224: ["14", "3.1", "4"],
  sha256: ["11", "3.2", "1"],
  sha384: ["12", "3.3", "2"],
  sha512: ["13", "3.4", "3"],
} as const;

export const sequence = (...parts: readonly Uint8Array[]): Buffer => der(tag.sequence, ...parts);
export const integer = (value: number): Buffer => der(tag.integer, Buffer.of(value));
export const text = (tagByte: number, value: string): Buffer => der(tagByte, Buffer.from(value, "latin1"));
export const isTrue = Buffer.of(1, 1, 0xff);
export const inDays = (days: number): Buffer => time(new Date(Date.now() + days * 86_400_000));
const asnNull = Buffer.of(5, 0);

export function oid(dotted: string): Buffer {
  const [first, second, ...rest] = dotted.split(".").map(Number);
  const base128 = (arc: number, more = 0): number[] => [
    ...(arc > 127 ? base128(Math.floor(arc / 128), 0x80) : []),
    (arc % 128) | more,
  ];
  return der(tag.oid, Buffer.from([first! * 40 + second!, ...rest].flatMap((arc) => base128(arc))));
}

export function name(commonName: string, stringTag: number = tag.utf8String): Buffer {
  const attribute = (id: string, value: Buffer): Buffer => der(tag.set, sequence(oid(id), value));
  return sequence(
    attribute("2.5.4.10", text(tag.utf8String, "corp")),
    attribute("2.5.4.3", text(stringTag, commonName)),
  );
}

const keys = new Map<string, { readonly key: KeyObject; readonly spki: Buffer }>();

export function keyOf({ owner, keyType }: Pick<Draft, "owner" | "keyType">): { key: KeyObject; spki: Buffer } {
  const id = `${owner} ${keyType}`;
  if (!keys.has(id)) {
    const key = generateKey(keyType);
    keys.set(id, { key, spki: createPublicKey(key).export({ type: "spki", format: "der" }) });
  }
  return keys.get(id)!;
}

function generateKey(type: KeyType): KeyObject {
  // Generating this one would take half a minute.
  if (type === "rsa-8192") return createPrivateKey(readFileSync(join(directory, "rsa-8192.key")));
  if (type === "ed25519") return generateKeyPairSync("ed25519").privateKey;
  if (type === "ed448") return generateKeyPairSync("ed448").privateKey;
  if (type.startsWith("rsa-")) return generateKeyPairSync("rsa", { modulusLength: Number(type.slice(4)) }).privateKey;
  return generateKeyPairSync("ec", { namedCurve: type === "P-224" ? "secp224r1" : type }).privateKey;
}

function algorithmOf({ keyType }: Draft, { hash, saltBytes }: Pick<Draft, "hash" | "saltBytes">): Buffer {
  const [rsa, ecdsa, alone] = hashes[hash];
  if (keyType.startsWith("ed")) return sequence(oid(keyType === "ed25519" ? "1.3.101.112" : "1.3.101.113"));
  if (!keyType.startsWith("rsa-")) return sequence(oid(`1.2.840.10045.4.${ecdsa}`));
  if (saltBytes === undefined) return sequence(oid(`1.2.840.113549.1.1.${rsa}`), asnNull);
  const digest = sequence(oid(`2.16.840.1.101.3.4.2.${alone}`), asnNull);
  const mask = sequence(oid("1.2.840.113549.1.1.8"), digest);
  const parameters = sequence(der(0xa0, digest), der(0xa1, mask), der(0xa2, integer(saltBytes)));
  return sequence(oid("1.2.840.113549.1.1.10"), parameters);
}

/** Signs a certificate or a revocation list. `fields` receives the encoded algorithm. */
export function signed(
  issuer: Draft,
  wanted: Pick<Draft, "hash" | "saltBytes" | "isForged">,
  fields: (algorithm: Buffer) => readonly Buffer[],
): Buffer {
  // The smallest RSA keys are too short for the largest hashes.
  const options =
    /^rsa-(512|1024)$/.test(issuer.keyType) && wanted.hash !== "sha1" ? { hash: "sha256" as const } : wanted;
  const algorithm = algorithmOf(issuer, options);
  const content = sequence(...fields(algorithm));
  const saltLength = "saltBytes" in options && issuer.keyType.startsWith("rsa-") ? options.saltBytes : undefined;
  const padding = saltLength !== undefined && { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength };
  const hash = issuer.keyType.startsWith("ed") ? null : options.hash;
  const message = wanted.isForged === true ? Buffer.of(0) : content;
  const signature = sign(hash, message, { key: keyOf(issuer).key, ...padding });
  return sequence(content, algorithm, der(tag.bitString, Buffer.of(0), signature));
}

function extensionsOf(draft: Draft, issuer: Draft): Buffer[] {
  const keyId = (of: Draft): Buffer => createHash("sha1").update(keyOf(of).spki).digest();
  const keyIds: Extension[] = [
    { id: "2.5.29.14", value: der(tag.octetString, keyId(draft)) },
    { id: "2.5.29.35", value: sequence(der(0x80, keyId(issuer))) },
  ].filter(({ id }) => draft.hasKeyIds && !draft.extensions.some((own) => own.id === id));
  const encoded = [...draft.extensions, ...keyIds].map(({ id, value, isCritical = false }) =>
    sequence(oid(id), ...(isCritical ? [isTrue] : []), der(tag.octetString, value)),
  );
  return draft.version < 3 || encoded.length === 0 ? [] : [der(0xa3, sequence(...encoded))];
}

export function encodeCertificate(draft: Draft, issuer: Draft): Buffer {
  const { spki } = keyOf(draft);
  return signed(issuer, draft, (algorithm) => [
    ...(draft.version === 1 ? [] : [der(0xa0, integer(draft.version - 1))]),
    der(tag.integer, draft.serial),
    algorithm,
    draft.issuer ?? issuer.subject,
    sequence(...draft.validity),
    draft.subject,
    draft.publicKey?.(spki) ?? spki,
    ...extensionsOf(draft, issuer),
  ]);
}
