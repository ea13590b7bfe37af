/**
 * Reads the expiry time of certificate revocation lists (CRLs). The revoked certificates are read in
 * `native/core/src/tls/`.
 */
import { tag } from "./x509.js";

const pemCrlPattern = /-----BEGIN X509 CRL-----([^-]*)-----END X509 CRL-----/g;

/**
 * Returns the earliest nextUpdate time of the CRLs in a DER or PEM file, in Unix milliseconds. That is when the CA
 * intends to have issued a newer list. Returns Infinity if no list has that field or the file is malformed.
 */
export function crlExpiryMs(file: Buffer): number {
  const isDer = file[0] === tag.sequence;
  const lists = isDer ? [file] : [...file.toString("latin1").matchAll(pemCrlPattern)].map(([, text]) => bytesOf(text!));
  return Math.min(...lists.map(nextUpdateMs));
}

const bytesOf = (base64: string): Buffer => Buffer.from(base64, "base64");

function nextUpdateMs(list: Buffer): number {
  const [whole] = parseDerValues(list);
  const [signed] = parseDerValues(whole?.content);
  // TBSCertList starts with an optional version, followed by the signature algorithm, issuer, thisUpdate and
  // nextUpdate.
  const values = parseDerValues(signed?.content);
  const end = values[values[0]?.tag === tag.integer ? 4 : 3];
  const isTime = end?.tag === tag.utcTime || end?.tag === tag.generalizedTime;
  return isTime ? timeMs(end.content.toString("latin1")) : Infinity;
}

/** Parses consecutive DER values, stopping at the first incomplete one. */
function parseDerValues(bytes: Buffer | undefined): { readonly tag: number; readonly content: Buffer }[] {
  const values = [];
  for (let rest = bytes ?? Buffer.alloc(0); rest.length >= 2;) {
    const first = rest[1]!;
    const lengthBytes = first < 0x80 ? 0 : first & 0x7f;
    if (lengthBytes > 4 || rest.length < 2 + lengthBytes) break;
    const length = lengthBytes === 0 ? first : rest.readUIntBE(2, lengthBytes);
    const content = rest.subarray(2 + lengthBytes, 2 + lengthBytes + length);
    if (content.length < length) break;
    values.push({ tag: rest[0]!, content });
    rest = rest.subarray(2 + lengthBytes + length);
  }
  return values;
}

/** Parses a UTCTime ("YYMMDDHHMMSSZ", years 1950 to 2049) or a GeneralizedTime ("YYYYMMDDHHMMSSZ"). */
function timeMs(text: string): number {
  const digits = text.length > 13 ? text : `${Number(text.slice(0, 2)) < 50 ? "20" : "19"}${text}`;
  const [, date, time] = /^(\d{8})(\d{6})Z$/.exec(digits) ?? [];
  if (date === undefined || time === undefined) return Infinity;
  return Date.parse(`${date.replace(/^(.{4})(..)/, "$1-$2-")}T${time.replace(/(..)(..)/, "$1:$2:")}Z`);
}
