/** What the options say of TLS, on the side of clients and on that of other members. */
import { cipherSuiteIds, type Config } from "../config/index.js";

export interface TlsSettings {
  /** How log lines call this side. */
  readonly side: "client" | "peer";
  readonly certFile: string;
  readonly keyFile: string;
  /** What is shown to those who are dialled; empty: the pair above. */
  readonly clientCertFile: string;
  readonly clientKeyFile: string;
  readonly trustedCaFile: string;
  readonly clientCertAuth: boolean;
  readonly crlFile: string;
  readonly allowedCommonNames: readonly string[];
  readonly allowedHostnames: readonly string[];
  /** The certificate is one that the member has made for itself, which others cannot check. */
  readonly isSelfSigned: boolean;
  /** A certificate need not be of the host from which it comes. */
  readonly skipsSanVerification: boolean;
  readonly allowsTls12: boolean;
  readonly allowsTls13: boolean;
  /** IANA's numbers; empty: all. */
  readonly cipherSuites: readonly number[];
}

function commonSettings(config: Config): Pick<TlsSettings, "allowsTls12" | "allowsTls13" | "cipherSuites"> {
  return {
    allowsTls12: config.tlsMinVersion !== "TLS1.3",
    allowsTls13: config.tlsMaxVersion !== "TLS1.2",
    cipherSuites: cipherSuiteIds(config.cipherSuites),
  };
}

export function clientSettings(config: Config): TlsSettings {
  return {
    ...commonSettings(config),
    side: "client",
    certFile: config.certFile,
    keyFile: config.keyFile,
    clientCertFile: config.clientCertFile,
    clientKeyFile: config.clientKeyFile,
    trustedCaFile: config.trustedCaFile,
    clientCertAuth: config.clientCertAuth,
    crlFile: config.clientCrlFile,
    allowedCommonNames: config.clientCertAllowedCn,
    allowedHostnames: config.clientCertAllowedHostname,
    isSelfSigned: false,
    skipsSanVerification: config.clientSkipClientSanVerification,
  };
}

export function peerSettings(config: Config): TlsSettings {
  return {
    ...commonSettings(config),
    side: "peer",
    certFile: config.peerCertFile,
    keyFile: config.peerKeyFile,
    clientCertFile: config.peerClientCertFile,
    clientKeyFile: config.peerClientKeyFile,
    trustedCaFile: config.peerTrustedCaFile,
    clientCertAuth: config.peerClientCertAuth,
    crlFile: config.peerCrlFile,
    allowedCommonNames: config.peerCertAllowedCn,
    allowedHostnames: config.peerCertAllowedHostname,
    isSelfSigned: false,
    skipsSanVerification: config.peerSkipClientSanVerification,
  };
}
