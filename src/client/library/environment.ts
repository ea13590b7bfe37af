/** Reads etcdctl's environment variables. */
import type { ConnectOptions, TlsOptions } from "./api/client.js";

type Variables = Readonly<Record<string, string | undefined>>;

/**
 * Returns the endpoints, TLS options and credentials that the `ETCDCTL_*` variables in `env` describe. Certificate files
 * are read again for each connection.
 */
export function optionsFromEnv(env: Readonly<Record<string, string | undefined>>): ConnectOptions {
  // Ignoring it would connect to the default endpoint instead.
  if (read(env, "DISCOVERY_SRV") !== undefined)
    throw new TypeError("ETCDCTL_DISCOVERY_SRV is not supported; set ETCDCTL_ENDPOINTS");
  const token = read(env, "AUTH_JWT_TOKEN");
  const options = { endpoints: read(env, "ENDPOINTS"), tls: tlsOf(env), user: userOf(env), token };
  // Unset variables must not override defaults when the result is spread.
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
}

const read = (env: Variables, name: string): string | undefined => env[`ETCDCTL_${name}`] || undefined;

function readBoolean(env: Variables, name: string): boolean | undefined {
  const text = read(env, name);
  if (text === undefined) return undefined;
  if (!/^(1|t|true|0|f|false)$/i.test(text)) throw new TypeError(`ETCDCTL_${name} must be true or false`);
  return /^[1t]/i.test(text);
}

function userOf(env: Variables): ConnectOptions["user"] {
  const [name, password] = [read(env, "USER"), read(env, "PASSWORD")];
  if (name === undefined) return undefined;
  if (password !== undefined) return { name, password };
  const colon = name.indexOf(":");
  if (colon < 0) throw new TypeError("ETCDCTL_USER must be name:password, unless ETCDCTL_PASSWORD is set");
  return { name: name.slice(0, colon), password: name.slice(colon + 1) };
}

function tlsOf(env: Variables): (() => Promise<TlsOptions>) | undefined {
  const paths = ["CACERT", "CERT", "KEY"].map((name) => read(env, name));
  const skipVerify = readBoolean(env, "INSECURE_SKIP_TLS_VERIFY") ?? false;
  const allowsPlaintext = readBoolean(env, "INSECURE_TRANSPORT") ?? true;
  if (allowsPlaintext && !skipVerify && paths.every((path) => path === undefined)) return undefined;
  return async () => {
    const { readFile } = await import("node:fs/promises");
    const [ca, cert, key] = await Promise.all(paths.map(async (path) => path && readFile(path, "utf8")));
    return { ca, cert, key, skipVerify };
  };
}
