/**
 * Loads the certificate, key, CA and revocation files at startup, and reloads them when any of them changes.
 * Subscribers are notified of the new contents and may reject them. The previous contents of the unusable files then
 * stay in use and the reason is logged, while the other files are reloaded.
 *
 * Thread: main.
 */
import { X509Certificate } from "node:crypto";
import { stat } from "node:fs/promises";
import type { Logger } from "../base/index.js";
import type { Registry } from "../metrics/index.js";
import { systemRoots } from "../native/index.js";
import { readTlsFile } from "./client-tls.js";
import { crlExpiryMs } from "./revocation-list.js";
import type { TlsSettings } from "./settings.js";
import { TlsError } from "./tls-error.js";

/** Interval at which the files are checked for changes. */
const pollIntervalMs = 1000;

/** The contents of the files. */
export interface TlsMaterial {
  readonly certificate: Buffer;
  readonly key: Buffer;
  /** The certificate to present on outgoing connections. */
  readonly clientCertificate: Buffer;
  readonly clientKey: Buffer;
  /** The CAs that verify the other side. If null, clients are not required to present a certificate. */
  readonly trustedCas: Buffer | null;
  readonly revocationList: Buffer | null;
}

/** Files that are usable only together. */
interface FileGroup {
  /** Their paths, by the name of their log field. */
  readonly paths: Readonly<Record<string, string>>;
  /** Throws TlsError. */
  read(): Partial<TlsMaterial>;
}

function groupsOf(settings: TlsSettings): FileGroup[] {
  const { certFile, keyFile, clientCertFile, clientKeyFile, trustedCaFile, crlFile } = settings;
  const groups: FileGroup[] = [
    {
      paths: { "cert-file": certFile, "key-file": keyFile },
      read: () => {
        const [certificate, key] = [readTlsFile(certFile), readTlsFile(keyFile)];
        return { certificate, key, ...(clientCertFile === "" && { clientCertificate: certificate, clientKey: key }) };
      },
    },
    {
      paths: { "client-cert-file": clientCertFile, "client-key-file": clientKeyFile },
      read: () => ({ clientCertificate: readTlsFile(clientCertFile), clientKey: readTlsFile(clientKeyFile) }),
    },
    { paths: { "trusted-ca-file": trustedCaFile }, read: () => ({ trustedCas: readCaFile(trustedCaFile) }) },
    { paths: { "crl-file": crlFile }, read: () => ({ revocationList: readTlsFile(crlFile) }) },
  ];
  return groups.filter(({ paths }) => !Object.values(paths).includes(""));
}

const readGroups = (groups: readonly FileGroup[], base: Partial<TlsMaterial>): Partial<TlsMaterial> =>
  groups.reduce((material, group) => ({ ...material, ...group.read() }), base);

export class TlsFiles {
  readonly settings: TlsSettings;
  readonly #logger: Logger;
  readonly #expiry;
  readonly #subscribers: ((material: TlsMaterial) => void)[] = [];
  readonly #groups: readonly FileGroup[];
  #timer: NodeJS.Timeout | undefined;
  #lastStamps = "";
  #material: TlsMaterial;

  /** Reads the files. Throws TlsError. */
  constructor(settings: TlsSettings, { logger, expiry }: { logger: Logger; expiry: CertificateExpiry }) {
    this.settings = settings;
    this.#logger = logger;
    this.#expiry = expiry;
    const { certFile, keyFile, clientCertFile, clientKeyFile, trustedCaFile, clientCertAuth } = settings;
    if (certFile === "" || keyFile === "")
      throw new TlsError(`KeyFile and CertFile must both be present[key: ${keyFile}, cert: ${certFile}]`);
    if ((clientCertFile === "") !== (clientKeyFile === "")) {
      throw new TlsError(
        `ClientKeyFile and ClientCertFile must both be present or both absent: key: ${clientKeyFile}, cert: ${clientCertFile}]`,
      );
    }
    this.#groups = groupsOf(settings);
    const trustedCas = trustedCaFile === "" && clientCertAuth ? systemRoots() : null;
    // The cast is safe because the groups supply both certificates and keys.
    this.#material = readGroups(this.#groups, { trustedCas, revocationList: null }) as TlsMaterial;
    this.#reportExpiry();
  }

  get material(): TlsMaterial {
    return this.#material;
  }

  /** Calls `subscriber` with the new contents whenever the files change. It can throw to reject them. */
  onChange(subscriber: (material: TlsMaterial) => void): void {
    this.#subscribers.push(subscriber);
    this.#timer ??= setInterval(() => void this.#poll(), pollIntervalMs).unref();
  }

  close(): void {
    clearInterval(this.#timer);
  }

  /** The first poll always reads the files, because they may have changed since the constructor read them. */
  async #poll(): Promise<void> {
    const found = await Promise.all(this.#groups.flatMap(({ paths }) => Object.values(paths).map(stampOf)));
    const stamps = found.join();
    if (stamps === this.#lastStamps) return;
    this.#lastStamps = stamps;
    this.#reload();
  }

  #reload(): void {
    const { side, certFile, keyFile } = this.settings;
    const before = this.#material;
    // Files that were replaced together take effect together, unless one of them is unusable.
    if (this.#tryToUse(this.#groups) !== null) {
      for (const group of this.#groups) {
        const error = this.#tryToUse([group]);
        if (error !== null)
          this.#logger.warn("failed to reload TLS files; keeping the previous ones", { side, ...group.paths, error });
      }
    }
    if (this.#material === before) return;
    this.#reportExpiry();
    this.#logger.info("reloaded TLS files", { side, "cert-file": certFile, "key-file": keyFile });
  }

  /** Switches to the current contents of these files. Returns why that is impossible, or null. */
  #tryToUse(groups: readonly FileGroup[]): string | null {
    try {
      const material = { ...this.#material, ...readGroups(groups, {}) };
      if (isSame(this.#material, material)) return null;
      for (const subscriber of this.#subscribers) subscriber(material);
      this.#material = material;
      return null;
    } catch (error) {
      return (error as Error).message;
    }
  }

  #reportExpiry(): void {
    const { certFile, clientCertFile, trustedCaFile, crlFile } = this.settings;
    const { certificate, clientCertificate, trustedCas, revocationList } = this.#material;
    const expiries = new Map([
      [certFile, earliestExpiryMs(certificate)],
      [clientCertFile, earliestExpiryMs(clientCertificate)],
      [trustedCaFile, trustedCas === null ? Infinity : earliestExpiryMs(trustedCas)],
      [crlFile, revocationList === null ? Infinity : crlExpiryMs(revocationList)],
    ]);
    for (const [file, endMs] of expiries) {
      if (file === "" || endMs === Infinity) continue;
      this.#expiry.set(file, endMs);
      if (endMs > Date.now()) continue;
      const message = file === crlFile ? "a revocation list is out of date" : "a certificate has expired";
      this.#logger.warn(message, { file, "not-after": new Date(endMs).toISOString() });
    }
  }
}

/** Exports, as a metric, when the certificates or revocation lists in each file expire. */
export class CertificateExpiry {
  readonly #gauge;

  constructor(registry: Registry) {
    this.#gauge = registry.gaugeVector("etcd_tls_certificate_expiration_timestamp_seconds");
  }

  set(file: string, endMs: number): void {
    this.#gauge.with({ file }).set(endMs / 1000);
  }
}

/** Returns the earliest expiry of the certificates in a PEM file, in Unix milliseconds, or Infinity if it has none. */
function earliestExpiryMs(pem: Buffer): number {
  const found = pem.toString("latin1").match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  return Math.min(...found.map(certificateExpiryMs));
}

function certificateExpiryMs(pem: string): number {
  try {
    return Date.parse(new X509Certificate(pem).validTo);
  } catch {
    // The addon decides whether a malformed block is skipped or is an error.
    return Infinity;
  }
}

function isSame(one: TlsMaterial, other: TlsMaterial): boolean {
  const names = Object.keys(one) as (keyof TlsMaterial)[];
  return names.every((name) => one[name]?.toString("latin1") === other[name]?.toString("latin1"));
}

function readCaFile(path: string): Buffer {
  const content = readTlsFile(path);
  if (!content.includes("-----BEGIN CERTIFICATE-----")) throw new TlsError(`${path} has no certificate`);
  return content;
}

/** Returns a string that changes whenever the file is modified or replaced. */
async function stampOf(path: string): Promise<string> {
  try {
    const { ino, size, mtimeMs, ctimeMs } = await stat(path);
    return [ino, size, mtimeMs, ctimeMs].join(":");
  } catch {
    return "missing";
  }
}
