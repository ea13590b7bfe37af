/**
 * Implements --auto-tls and --peer-auto-tls. As etcd does, it generates a self-signed certificate and key in the data
 * directory unless they already exist.
 */
import { generateKeyPairSync } from "node:crypto";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import type { Logger } from "../base/index.js";
import { TlsError } from "./tls-error.js";
import { makeCertificate } from "./x509.js";

/** Longest validity. The dates of a certificate have four digits for the year. */
const yearsMax = 7000;

interface AutoTlsOptions {
  readonly dataDir: string;
  readonly side: "client" | "peer" | "proxy";
  /** The hosts of the listen URLs, which become the certificate's SANs. */
  readonly hosts: readonly string[];
  /** Validity in years, from --self-signed-cert-validity. */
  readonly years: number;
  readonly logger: Logger;
}

/** Returns the paths of the certificate and key, generating them if necessary. Throws TlsError. */
export function autoTls({ dataDir, side, hosts, years, logger }: AutoTlsOptions): {
  certFile: string;
  keyFile: string;
} {
  if (years === 0) throw new TlsError("selfSignedCertValidity is invalid,it should be greater than 0");
  const dir = resolve(dataDir, "fixtures", side);
  const [certFile, keyFile] = [join(dir, "cert.pem"), join(dir, "key.pem")];
  if (existsSync(certFile) && existsSync(keyFile)) return { certFile, keyFile };
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const days = Math.min(years, yearsMax) * 365;
  const certificate = makeCertificate({
    publicKey,
    issuerKey: privateKey,
    hosts: [...new Set(hosts)].filter(Boolean),
    days,
  });
  logger.warn("automatically generate certificates", {
    "certificate-validity-bound-not-after": new Date(Date.now() + days * 24 * 3_600_000).toISOString(),
  });
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  writeFileSync(certFile, certificate);
  logger.info("created cert file", { path: certFile });
  writeFileSync(keyFile, privateKey.export({ type: "pkcs8", format: "pem" }), { mode: 0o600 });
  logger.info("created key file", { path: keyFile });
  return { certFile, keyFile };
}
