/** Validates the gRPC proxy's flags and derives its TLS settings from them. Error messages match etcd's. */
import { openErrorText, splitHostPort, type RootLogger } from "../../../platform/base/index.js";
import type { TlsOptions } from "../../../client/index.js";
import {
  cipherSuiteIds,
  cipherSuitesError,
  unsupportedCipherSuites,
  unsupportedCipherSuitesMessage,
} from "../../../platform/config/index.js";
import { registry } from "../../../platform/metrics/index.js";
import { autoTls, CertificateExpiry, TlsError, TlsFiles, type TlsSettings } from "../../../platform/tls/index.js";
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { quoted } from "../../cli/index.js";
import { ProxyStartError } from "../proxy-dependencies.js";
import type { GrpcProxyOptions } from "./flags.js";

const versions = ["TLS1.2", "TLS1.3"];

function tlsVersionError(name: string): string | undefined {
  if (name === "" || versions.includes(name)) return undefined;
  return `unexpected TLS version ${quoted(name)} (must be one of: ${versions.join(", ")})`;
}

/** Validates the flags. Throws ProxyStartError. */
export function checkOptions(options: GrpcProxyOptions): void {
  const { "resolver-prefix": prefix, "resolver-ttl": ttl, "advertise-client-url": address } = options;
  const { "tls-min-version": min, "tls-max-version": max, "listen-cipher-suites": suites } = options;
  if (prefix !== "" && ttl < 1) throw new ProxyStartError(`invalid resolver-ttl ${ttl}`);
  if (prefix === "" && ttl > 0) throw new ProxyStartError(`invalid resolver-prefix ${quoted(prefix)}`);
  if (prefix !== "" && address === "") throw new ProxyStartError(`invalid advertise-client-url ${quoted(address)}`);
  if (options["auto-tls"] && options["self-signed-cert-validity"] === 0)
    throw new ProxyStartError("selfSignedCertValidity is invalid,it should be greater than 0");
  const [minError, maxError] = [tlsVersionError(min), tlsVersionError(max)];
  if (minError !== undefined) throw new ProxyStartError(`tls-min-version is invalid: ${minError}`);
  if (maxError !== undefined) throw new ProxyStartError(`tls-max-version is invalid: ${maxError}`);
  if (min === "TLS1.3" && max === "TLS1.2")
    throw new ProxyStartError(`min version (${min}) is greater than max version (${max})`);
  if (min === "TLS1.3" && suites.length > 0)
    throw new ProxyStartError("cipher suites cannot be configured when only TLS1.3 is enabled");
  const problem = cipherSuitesError(suites);
  if (problem !== undefined) throw new ProxyStartError(problem);
  if (options["experimental-enable-grpc-logging"])
    throw new ProxyStartError("--experimental-enable-grpc-logging is not supported by this version; remove the flag");
}

/** Returns the TLS files for the proxy's listener, or null if clients connect without TLS. Throws ProxyStartError. */
export function listenTls(options: GrpcProxyOptions, logger: RootLogger): TlsFiles | null {
  const { "cert-file": certFile, "key-file": keyFile, "trusted-ca-file": trustedCaFile } = options;
  if (options["client-crl-file"] !== "" && trustedCaFile === "")
    throw new ProxyStartError("--client-crl-file has no effect without --trusted-ca-file");
  const isSelfSigned = certFile + keyFile + trustedCaFile === "";
  if (isSelfSigned && !options["auto-tls"]) return null;
  const suites = unsupportedCipherSuites(options["listen-cipher-suites"]);
  if (suites.length > 0) logger.warn(unsupportedCipherSuitesMessage, { "cipher-suites": suites });
  const settings: TlsSettings = {
    side: "client",
    certFile,
    keyFile,
    clientCertFile: "",
    clientKeyFile: "",
    trustedCaFile,
    clientCertAuth: false,
    crlFile: options["client-crl-file"],
    allowedCommonNames: [],
    allowedHostnames: [],
    isSelfSigned,
    skipsSanVerification: true,
    allowsTls12: options["tls-min-version"] !== "TLS1.3",
    allowsTls13: options["tls-max-version"] !== "TLS1.2",
    cipherSuites: cipherSuiteIds(options["listen-cipher-suites"]),
  };
  try {
    const generated = isSelfSigned ? selfSignedFiles(options, logger) : {};
    return new TlsFiles({ ...settings, ...generated }, { logger, expiry: new CertificateExpiry(registry) });
  } catch (error) {
    if (error instanceof TlsError) throw new ProxyStartError(error.message);
    throw error;
  }
}

function selfSignedFiles(options: GrpcProxyOptions, logger: RootLogger): ReturnType<typeof autoTls> {
  const { "data-dir": dataDir, "self-signed-cert-validity": years, "listen-addr": address } = options;
  const hostname = splitHostPort(address)?.host ?? address;
  return autoTls({ dataDir, side: "proxy", hosts: [hostname], years, logger });
}

/**
 * Returns the TLS options for connecting to the cluster, or undefined to connect without TLS. Throws ProxyStartError.
 */
export function clusterTls(options: GrpcProxyOptions, logger: RootLogger): TlsOptions | undefined {
  const { cert, key, cacert, "insecure-skip-tls-verify": skipVerify } = options;
  if (cert + key + cacert === "" && !skipVerify) return undefined;
  if ((cert === "") !== (key === ""))
    throw new ProxyStartError(`KeyFile and CertFile must both be present[key: ${key}, cert: ${cert}]`);
  if (skipVerify) {
    logger.warn(
      "--insecure-skip-tls-verify was given, this grpc proxy process skips authentication of etcd server TLS certificates. This option should be enabled only for testing purposes.",
    );
  }
  const read = (path: string): Buffer | undefined => {
    if (path === "") return undefined;
    try {
      return readFileSync(path);
    } catch (error) {
      throw new ProxyStartError(openErrorText(path, error));
    }
  };
  const certificate = read(cert);
  const name = certificate === undefined ? undefined : commonName(certificate, cert);
  if (name !== undefined) throw new ProxyStartError(`cert has non empty Common Name (${name}): ${cert}`);
  return { cert: certificate, key: read(key), ca: read(cacert), skipVerify };
}

/** Returns the certificate's common name. Members would treat it as the user of every call that has no token. */
function commonName(certificate: Buffer, path: string): string | undefined {
  try {
    return /^CN=(.+)$/m.exec(new X509Certificate(certificate).subject ?? "")?.[1];
  } catch (error) {
    throw new ProxyStartError(`${path}: ${(error as Error).message}`);
  }
}
