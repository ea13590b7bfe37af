/** The TLS options with which a member calls other members' client ports, and a discovery service. */
import { readFileSync } from "node:fs";
import { openErrorText } from "../base/index.js";
import type { Config } from "../config/index.js";
import { TlsError } from "./tls-error.js";

interface ClientFiles {
  readonly cert: string;
  readonly key: string;
  /** If all are empty, the system's trust store is used. */
  readonly cas: readonly string[];
  readonly skipVerify: boolean;
}

interface ClientTls {
  readonly ca?: string;
  readonly cert?: Buffer;
  readonly key?: Buffer;
  readonly skipVerify: boolean;
}

/** Reads a certificate, key, CA or revocation file. Throws TlsError. */
export function readTlsFile(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    throw new TlsError(openErrorText(path, error));
  }
}

function optionsOf({ cert, key, cas, skipVerify }: ClientFiles): ClientTls {
  const caContents = cas.filter((path) => path !== "").map(readTlsFile);
  return {
    ...(caContents.length > 0 && { ca: caContents.join("\n") }),
    ...(cert !== "" && key !== "" && { cert: readTlsFile(cert), key: readTlsFile(key) }),
    skipVerify,
  };
}

/**
 * Returns the TLS options for other members' client URLs, whose certificates are assumed to be like ours. Throws
 * TlsError.
 */
export function memberClientOptions(config: Config): ClientTls {
  const own =
    config.clientCertFile === "" ? [config.certFile, config.keyFile] : [config.clientCertFile, config.clientKeyFile];
  const cas = [config.trustedCaFile, config.peerTrustedCaFile];
  return optionsOf({ cert: own[0]!, key: own[1]!, cas, skipVerify: config.autoTls && config.certFile === "" });
}

/** Returns the TLS options for --discovery-endpoints. Throws TlsError. */
export function discoveryClientOptions(config: Config): ClientTls {
  return optionsOf({
    cert: config.discoveryCert,
    key: config.discoveryKey,
    cas: [config.discoveryCacert],
    skipVerify: config.discoveryInsecureSkipTlsVerify,
  });
}
