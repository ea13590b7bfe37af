/**
 * The files that TLS is made of, read at the start and again whenever one of them changes: certificates, keys, CAs and
 * revocation lists. Whoever uses them is told, and may refuse what is new: then the former ones stay in use, and the log
 * says why.
 * Thread: main.
 */
import { X509Certificate } from "node:crypto";
import { stat } from "node:fs/promises";
import type { Logger } from "../base/index.js";
import type { Registry } from "../metrics/index.js";
import { systemRoots } from "../native/index.js";
import { readTlsFile } from "./client-tls.js";
import { listEndMs } from "./revocation-list.js";
import type { TlsSettings } from "./settings.js";
import { TlsError } from "./tls-error.js";

/** Between two looks at the files. */
const lookMs = 1000;

/** The contents of the files. */
export interface TlsMaterial {
  readonly certificate: Buffer;
  readonly key: Buffer;
  /** What is shown to those who are dialled. */
  readonly clientCertificate: Buffer;
  readonly clientKey: Buffer;
  /** Who vouches for others; null: they are asked for no certificate. */
  readonly trustedCas: Buffer | null;
  readonly revocationList: Buffer | null;
}

export class TlsFiles {
  readonly settings: TlsSettings;
  readonly #logger: Logger;
  readonly #expiry;
  readonly #users: ((material: TlsMaterial) => void)[] = [];
  readonly #paths: readonly string[];
  #timer: NodeJS.Timeout | undefined;
  #seen = "";
  #material: TlsMaterial;

  /** Reads them. Throws TlsError. */
  constructor(settings: TlsSettings, { logger, expiry }: { logger: Logger; expiry: CertificateExpiry }) {
    this.settings = settings;
    this.#logger = logger;
    this.#expiry = expiry;
    const { certFile, keyFile, clientCertFile, clientKeyFile, trustedCaFile, crlFile } = settings;
    if (certFile === "" || keyFile === "")
      throw new TlsError(`KeyFile and CertFile must both be present[key: ${keyFile}, cert: ${certFile}]`);
    if ((clientCertFile === "") !== (clientKeyFile === "")) {
      throw new TlsError(
        `ClientKeyFile and ClientCertFile must both be present or both absent: key: ${clientKeyFile}, cert: ${clientCertFile}]`,
      );
    }
    const paths = [certFile, keyFile, clientCertFile, clientKeyFile, trustedCaFile, crlFile];
    this.#paths = [...new Set(paths.filter((path) => path !== ""))];
    this.#material = this.#read();
    this.#tellExpiry();
  }

  get material(): TlsMaterial {
    return this.#material;
  }

  /** `use` gets what the files hold from their next change on; it throws when that cannot be used. */
  onChange(use: (material: TlsMaterial) => void): void {
    this.#users.push(use);
    this.#timer ??= setInterval(() => void this.#look(), lookMs).unref();
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #read(): TlsMaterial {
    const { certFile, keyFile, clientCertFile, clientKeyFile, trustedCaFile, clientCertAuth, crlFile } = this.settings;
    const certificate = readTlsFile(certFile);
    const key = readTlsFile(keyFile);
    return {
      certificate,
      key,
      clientCertificate: clientCertFile === "" ? certificate : readTlsFile(clientCertFile),
      clientKey: clientKeyFile === "" ? key : readTlsFile(clientKeyFile),
      trustedCas: trustedCaFile !== "" ? authoritiesOf(trustedCaFile) : clientCertAuth ? systemRoots() : null,
      revocationList: crlFile === "" ? null : readTlsFile(crlFile),
    };
  }

  async #look(): Promise<void> {
    const found = await Promise.all(this.#paths.map(stampOf));
    const seen = found.join();
    if (seen === this.#seen) return;
    const isFirst = this.#seen === "";
    this.#seen = seen;
    // They may have changed between the start's reading and the first look.
    if (!isFirst || !isSame(this.#material, this.#tryRead())) this.#reload();
  }

  #tryRead(): TlsMaterial | null {
    try {
      return this.#read();
    } catch {
      return null;
    }
  }

  #reload(): void {
    const { side, certFile, keyFile } = this.settings;
    const about = { side, "cert-file": certFile, "key-file": keyFile };
    try {
      const material = this.#read();
      if (isSame(this.#material, material)) return;
      for (const use of this.#users) use(material);
      this.#material = material;
      this.#tellExpiry();
      this.#logger.info("reloaded TLS files", about);
    } catch (error) {
      this.#logger.warn("failed to reload TLS files; keeping the previous ones", {
        ...about,
        error: (error as Error).message,
      });
    }
  }

  #tellExpiry(): void {
    const { certFile, clientCertFile, trustedCaFile, crlFile } = this.settings;
    const { certificate, clientCertificate, trustedCas, revocationList } = this.#material;
    const ends = new Map([
      [certFile, certificatesEndMs(certificate)],
      [clientCertFile, certificatesEndMs(clientCertificate)],
      [trustedCaFile, trustedCas === null ? Infinity : certificatesEndMs(trustedCas)],
      [crlFile, revocationList === null ? Infinity : listEndMs(revocationList)],
    ]);
    for (const [file, endMs] of ends) {
      if (file === "" || endMs === Infinity) continue;
      this.#expiry.tell(file, endMs);
      if (endMs > Date.now()) continue;
      const what = file === crlFile ? "a revocation list is out of date" : "a certificate has expired";
      this.#logger.warn(what, { file, "not-after": new Date(endMs).toISOString() });
    }
  }
}

/** When the certificates and revocation lists of each file run out, as a metric. */
export class CertificateExpiry {
  readonly #gauge;

  constructor(registry: Registry) {
    this.#gauge = registry.gaugeVector("etcd_tls_certificate_expiration_timestamp_seconds");
  }

  tell(file: string, endMs: number): void {
    this.#gauge.with({ file }).set(endMs / 1000);
  }
}

/** When the first certificate of a file does, in milliseconds; Infinity if there is none. */
function certificatesEndMs(pem: Buffer): number {
  const found = pem.toString("latin1").match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  return Math.min(...found.map(certificateEndMs));
}

function certificateEndMs(pem: string): number {
  try {
    return Date.parse(new X509Certificate(pem).validTo);
  } catch {
    // The addon decides whether a malformed block is skipped or is an error.
    return Infinity;
  }
}

function isSame(one: TlsMaterial, other: TlsMaterial | null): boolean {
  const names = Object.keys(one) as (keyof TlsMaterial)[];
  return other !== null && names.every((name) => (one[name] ?? "").toString() === (other[name] ?? "").toString());
}

function authoritiesOf(path: string): Buffer {
  const content = readTlsFile(path);
  if (!content.includes("-----BEGIN CERTIFICATE-----")) throw new TlsError(`${path} has no certificate`);
  return content;
}

/** Changes with the file, also when another takes its name. */
async function stampOf(path: string): Promise<string> {
  try {
    const { ino, size, mtimeMs, ctimeMs } = await stat(path);
    return [ino, size, mtimeMs, ctimeMs].join(":");
  } catch {
    return "missing";
  }
}
