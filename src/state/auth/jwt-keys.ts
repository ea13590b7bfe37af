/**
 * Reads the key files of --auth-token. As in etcd, the content of a PEM block determines its format, not its label:
 * many programs write a PKIX key under "RSA PUBLIC KEY", or a PKCS #1 key under "PRIVATE KEY".
 */
import { createPrivateKey, createPublicKey, X509Certificate, type KeyObject } from "node:crypto";

/** Thrown when the keys do not match the signing method or each other. */
export class JwtKeyError extends Error {
  override readonly name = "JwtKeyError";
}

type Parser = (der: Buffer) => KeyObject;

const privateParsers = (["pkcs8", "pkcs1", "sec1"] as const).map(
  (type): Parser =>
    (key) =>
      createPrivateKey({ key, format: "der", type }),
);

const parsers: Readonly<Record<"private" | "public", readonly Parser[]>> = {
  private: privateParsers,
  public: [
    (key) => createPublicKey({ key, format: "der", type: "spki" }),
    (key) => createPublicKey({ key, format: "der", type: "pkcs1" }),
    (der) => new X509Certificate(der).publicKey,
    ...privateParsers.map(
      (parse): Parser =>
        (der) =>
          createPublicKey(parse(der)),
    ),
  ],
};

/** Returns the content of each PEM block. Lines with a colon are headers. */
function pemBlocks(file: Uint8Array): Buffer[] {
  const text = Buffer.from(file).toString("latin1");
  const blocks = [...text.matchAll(/-----BEGIN [^\r\n]*?-----(.*?)-----END /gs)];
  return blocks.map(([, body]) => Buffer.from(body!.replace(/^.*:.*$/gm, ""), "base64"));
}

function firstKey(file: Uint8Array, formats: readonly Parser[]): KeyObject {
  let cause: unknown;
  for (const der of pemBlocks(file)) {
    for (const parse of formats) {
      try {
        return parse(der);
      } catch (error) {
        cause = error;
      }
    }
  }
  throw new JwtKeyError("invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key", { cause });
}

/** Returns the first key in a file, or null if the file is empty. Throws JwtKeyError unless it is of the given type. */
export function readKey(file: Uint8Array, half: "private" | "public", type: string): KeyObject | null {
  if (file.length === 0) return null;
  const key = firstKey(file, parsers[half]);
  if (key.asymmetricKeyType !== type) throw new JwtKeyError(`key is not a valid ${type.toUpperCase()} key`);
  return key;
}
