/** When lists of revoked certificates run out. Whom they name is read in `native/core/src/tls/`. */
import { tag } from "./x509.js";

const pemCrlPattern = /-----BEGIN X509 CRL-----([^-]*)-----END X509 CRL-----/g;

/**
 * When the first list of a file in DER or PEM runs out, in milliseconds: by then its authority wants to have made the next
 * one. Infinity if none says so, or if the file is malformed.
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
  // After the version, if it has one: the signature's algorithm, the issuer, the time when it was made, and when it ends.
  const values = parseDerValues(signed?.content);
  const end = values[values[0]?.tag === tag.integer ? 4 : 3];
  const isTime = end?.tag === tag.utcTime || end?.tag === tag.generalizedTime;
  return isTime ? timeMs(end.content.toString("latin1")) : Infinity;
}

/** The values of DER that stand one after the other, as far as they are whole. */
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

/** "YYMMDDHHMMSSZ", of the years 1950 to 2049, or "YYYYMMDDHHMMSSZ". */
function timeMs(text: string): number {
  const digits = text.length > 13 ? text : `${Number(text.slice(0, 2)) < 50 ? "20" : "19"}${text}`;
  const [, date, time] = /^(\d{8})(\d{6})Z$/.exec(digits) ?? [];
  if (date === undefined || time === undefined) return Infinity;
  return Date.parse(`${date.replace(/^(.{4})(..)/, "$1-$2-")}T${time.replace(/(..)(..)/, "$1:$2:")}Z`);
}
