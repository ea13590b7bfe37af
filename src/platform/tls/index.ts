/**
 * Turns the TLS options into configurations for listeners and dialers. It loads the certificate, key, CA and revocation
 * files, and reloads them when they change.
 *
 * Thread: main.
 *
 *   const files = openClientTls(config, { logger, expiry });       // null if no certificate is configured
 *   startEdge({ tls: listenConfig(files.settings, files.material), … });
 *   files.onChange((material) => edge.setTls(listenConfig(files.settings, material)));
 */
import { type EtcdUrl, type Logger } from "../base/index.js";
import type { Config } from "../config/index.js";
import { autoTls } from "./auto-tls.js";
import { requireNoVerification, requireTlsListener, requireTrustedCas } from "./restrictions.js";
import { clientSettings, peerSettings, type TlsSettings } from "./settings.js";
import { TlsFiles, type CertificateExpiry } from "./tls-files.js";

export { autoTls } from "./auto-tls.js";
export { discoveryClientOptions, memberClientOptions } from "./client-tls.js";
export { logRejected } from "./rejected.js";
export { anonymousDialConfig, peerDialConfig, listenConfig } from "./native-config.js";
export type { TlsSettings } from "./settings.js";
export { TlsError } from "./tls-error.js";
export { CertificateExpiry, TlsFiles } from "./tls-files.js";
export { makeCertificate } from "./x509.js";

interface TlsDependencies {
  readonly logger: Logger;
  readonly expiry: CertificateExpiry;
  readonly environment?: NodeJS.ProcessEnv;
}

/** Loads the TLS files for client listeners. Returns null if no certificate is configured. Throws TlsError. */
export function openClientTls(config: Config, dependencies: TlsDependencies): TlsFiles | null {
  const urls = [...config.listenClientUrls, ...config.listenClientHttpUrls];
  const settings = clientSettings(config);
  requireTlsListener(settings, [...urls, ...config.listenMetricsUrls]);
  return open(settings, { config, urls, isAuto: config.autoTls }, dependencies);
}

/** Like `openClientTls`, but for incoming and outgoing peer connections. */
export function openPeerTls(config: Config, dependencies: TlsDependencies): TlsFiles | null {
  const { listenPeerUrls: urls, peerAutoTls: isAuto } = config;
  const settings = peerSettings(config);
  requireTlsListener(settings, urls);
  return open(settings, { config, urls, isAuto }, dependencies);
}

function open(
  settings: TlsSettings,
  { config, urls, isAuto }: { readonly config: Config; readonly urls: readonly EtcdUrl[]; readonly isAuto: boolean },
  dependencies: TlsDependencies,
): TlsFiles | null {
  const { logger } = dependencies;
  const { side, certFile, keyFile } = settings;
  const hasFiles = certFile + keyFile !== "";
  if (isAuto && hasFiles) logger.warn(`ignoring ${side} auto TLS since certs given`);
  if (hasFiles) {
    requireTrustedCas(settings, dependencies.environment);
    return new TlsFiles(settings, dependencies);
  }
  if (!isAuto) return null;
  const { dataDir, selfSignedCertValidity: years } = config;
  requireNoVerification(settings);
  const hosts = urls.map(({ hostname }) => hostname);
  const generated = autoTls({ dataDir, side, hosts, years, logger });
  return new TlsFiles({ ...settings, ...generated, isSelfSigned: true }, dependencies);
}
