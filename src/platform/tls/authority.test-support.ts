/** A certificate authority for tests. It issues certificates and revocation lists. */
import { generateKeyPairSync, X509Certificate, type KeyObject } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as x509 from "./x509.js";

/** A certificate and its key, as PEM and as files. */
export interface KeyPair {
  readonly certificate: string;
  readonly key: string;
  readonly certFile: string;
  readonly keyFile: string;
}

interface KeyPairOptions {
  readonly commonName?: string;
  readonly hosts?: readonly string[];
  readonly from?: Date;
  readonly days?: number;
  /** Elliptic curve of the key. */
  readonly curve?: "P-256" | "P-521";
  /** Whether the certificate may sign other certificates. */
  readonly isCa?: boolean;
}

const localHosts = ["localhost", "127.0.0.1", "::1"];

export class CertificateAuthority {
  readonly certificate: string;
  readonly certFile: string;
  readonly #dir: string;
  readonly #name: string;
  readonly #key: KeyObject;

  /** The CA's certificate, and all certificates and keys that it issues, are written to `dir`. */
  constructor(dir: string, name = "authority", days = 30) {
    const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    mkdirSync(dir, { recursive: true });
    this.#dir = dir;
    this.#name = name;
    this.#key = privateKey;
    const options = { publicKey, issuerKey: privateKey, commonName: name, isCa: true, days };
    this.certificate = x509.makeCertificate({ ...options, from: new Date(Date.now() - 3_600_000) });
    this.certFile = join(dir, `${name}.crt`);
    writeFileSync(this.certFile, this.certificate);
  }

  /** Issues a certificate and writes its files. Reusing a name overwrites the previous files. */
  issue(name: string, options: KeyPairOptions = {}): KeyPair {
    const { hosts = localHosts, from = new Date(Date.now() - 3_600_000), days = 30, commonName = name } = options;
    const { curve: namedCurve = "P-256", isCa = false } = options;
    const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve });
    const certificate = x509.makeCertificate({
      publicKey,
      commonName,
      hosts,
      isCa,
      from,
      days,
      issuerName: this.#name,
      issuerKey: this.#key,
    });
    const key = privateKey.export({ type: "pkcs8", format: "pem" }).toString();
    const [certFile, keyFile] = [join(this.#dir, `${name}.crt`), join(this.#dir, `${name}.key`)];
    writeFileSync(certFile, certificate);
    writeFileSync(keyFile, key);
    return { certificate, key, certFile, keyFile };
  }

  /** Returns a revocation list for these certificates in DER, the format that etcd reads. */
  revoke(...pairs: readonly KeyPair[]): Buffer {
    return this.revokeUntil(new Date(Date.now() + 30 * 24 * 3_600_000), ...pairs);
  }

  /** Like `revoke`, with the list's nextUpdate time set to `end`. */
  revokeUntil(end: Date, ...pairs: readonly KeyPair[]): Buffer {
    const { der, tag } = x509;
    const now = x509.time(new Date());
    const entries = pairs.map(({ certificate }) => {
      const serial = Buffer.from(new X509Certificate(certificate).serialNumber, "hex");
      return der(tag.sequence, der(tag.integer, serial), now);
    });
    const content = der(
      tag.sequence,
      der(tag.integer, Buffer.from([1])),
      x509.signatureAlgorithm,
      x509.distinguishedName(this.#name),
      now,
      x509.time(end),
      ...(entries.length > 0 ? [der(tag.sequence, ...entries)] : []),
    );
    return x509.signed(content, this.#key);
  }
}
