/** Warns, as etcd does, about TLS settings that have no effect because a listener does not use TLS. */
import type { EtcdUrl } from "../base/index.js";
import type { Config } from "./config.js";

/** Returns the warnings to log at startup. */
export function ignoredSettings(config: Config): ConfigWarning[] {
  const isPlain = ({ scheme }: EtcdUrl): boolean => scheme === "http" || scheme === "unix";
  const peers = config.listenPeerUrls.filter(isPlain).flatMap(({ text }) => [
    ...warningIf(config.peerCertFile + config.peerKeyFile !== "" || config.peerAutoTls, {
      message: "scheme is HTTP while key and cert files are present; ignoring key and cert files",
      fields: { "peer-url": text },
    }),
    ...warningIf(config.peerClientCertAuth, {
      message: "scheme is HTTP while --peer-client-cert-auth is enabled; ignoring client cert auth for this URL",
      fields: { "peer-url": text },
    }),
  ]);
  const clients = [...config.listenClientUrls, ...config.listenClientHttpUrls].filter(isPlain).flatMap(({ text }) => [
    ...warningIf(config.certFile + config.keyFile !== "" || config.autoTls, {
      message: "scheme is http or unix while key and cert files are present; ignoring key and cert files",
      fields: { "client-url": text },
    }),
    ...warningIf(config.clientCertAuth, {
      message: "scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL",
      fields: { "client-url": text },
    }),
  ]);
  return [...peers, ...clients];
}

function warningIf(condition: boolean, warning: ConfigWarning): ConfigWarning[] {
  return condition ? [warning] : [];
}

/** A line to log once logging is set up. */
export interface ConfigWarning {
  /** The log level. Defaults to warn. */
  readonly level?: "info";
  readonly message: string;
  readonly fields: Readonly<Record<string, unknown>>;
}
