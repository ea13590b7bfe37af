/** Validates passwords, tokens and certificates, and obtains the current ones from the application's functions. */
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import type { ConnectionOptions } from "node:tls";
import { isIpAddress, withoutZone } from "../../platform/base/index.js";
import { socketTarget, waitOr, type Address, type ChannelOptions, type WaitOptions } from "../core/index.js";
import type { ConnectOptions, TlsOptions } from "./api/client.js";
import { checkNames, checkString } from "./arguments.js";
import { UnavailableError } from "./errors.js";

type User = NonNullable<ChannelOptions["user"]>;
type Credentials = Pick<ChannelOptions, "user" | "token" | "credentials" | "dialSecure">;

/** A function that does not return in this time is treated as having failed. */
const refreshMsMax = 1500;

/** Rejects if a credential is invalid, or if the first call of its function fails. */
export async function credentialsOf({ tls, user, token }: ConnectOptions, wait: WaitOptions): Promise<Credentials> {
  if (user !== undefined && token !== undefined) throw new TypeError("the token cannot be combined with a user");
  const fixed = typeof tls === "function" ? undefined : tls === undefined ? {} : await secureOptions(tls);
  const current =
    typeof tls === "function" ? await rotating("tls", async () => secureOptions(await tls()), wait) : undefined;
  const dialSecure = async (address: Address): Promise<Socket> => dialTls(address, fixed ?? (await current!()));
  if (typeof user === "function")
    return { dialSecure, credentials: await rotating("user", async () => checkUser(await user()), wait) };
  if (typeof token === "function")
    return { dialSecure, credentials: await rotating("token", async () => checkToken(await token()), wait) };
  return {
    dialSecure,
    user: user === undefined ? undefined : checkUser(user),
    token: token === undefined ? undefined : checkToken(token),
  };
}

/**
 * Returns a function that calls `load`, but falls back to the last result if it fails or is slow. A secret store that is
 * down, or a certificate that was replaced before its key, must not cost the sessions.
 */
async function rotating<T>(name: string, load: () => Promise<T>, wait: WaitOptions): Promise<() => Promise<T>> {
  let last = await waitOr(load(), wait, () => {
    wait.signal?.throwIfAborted();
    throw new UnavailableError("DeadlineExceeded", `the ${name} function did not return in time`);
  });
  let isFailing = false;
  const refresh = async (): Promise<T> => {
    try {
      last = await load();
      isFailing = false;
    } catch (error) {
      if (!isFailing) process.emitWarning(`the etcd client keeps its previous ${name} option: ${String(error)}`);
      isFailing = true;
    }
    return last;
  };
  return () => waitOr(refresh(), { deadline: performance.now() + refreshMsMax }, () => last);
}

function checkUser({ name, password }: User): User {
  if (checkString("user.name", name) !== "" && checkString("user.password", password) !== "") return { name, password };
  throw new TypeError("the user's name and password must not be empty");
}

function checkToken(token: string): string {
  if (typeof token === "string" && /^[!-~]+$/.test(token)) return token;
  throw new TypeError("the token must be printable ASCII");
}

/** Rejects if the certificate or the key is unusable, which would otherwise only show as a timeout. */
async function secureOptions(tls: TlsOptions): Promise<ConnectionOptions> {
  checkNames("tls", tls, ["ca", "cert", "key", "passphrase", "serverName", "skipVerify"]);
  if ((tls.cert === undefined) !== (tls.key === undefined))
    throw new TypeError("tls.cert and tls.key must be given together");
  const options: ConnectionOptions = {};
  for (const name of ["ca", "cert", "key"] as const) {
    const given = tls[name];
    if (given === undefined) continue;
    options[name] = typeof given === "string" ? given : Buffer.from(given).toString();
    if (!options[name].includes("-----BEGIN ")) throw new TypeError(`tls.${name} must be the contents of a PEM file`);
  }
  try {
    if (tls.passphrase !== undefined && typeof options.key === "string") {
      // Not every runtime's TLS module accepts a passphrase.
      const key = (await import("node:crypto")).createPrivateKey({ key: options.key, passphrase: tls.passphrase });
      options.key = key.export({ type: "pkcs8", format: "pem" });
    }
    (await import("node:tls")).createSecureContext(options);
  } catch (cause) {
    throw new TypeError(
      `tls.cert and tls.key must be a certificate and its key, with tls.passphrase if it is encrypted`,
      {
        cause,
      },
    );
  }
  if (tls.serverName !== undefined) options.servername = tls.serverName;
  return { ...options, rejectUnauthorized: tls.skipVerify !== true };
}

async function dialTls(address: Address, options: ConnectionOptions): Promise<Socket> {
  const { connect, checkServerIdentity } = await import("node:tls");
  const host = withoutZone(address.host);
  const name: ConnectionOptions = isIpAddress(host) ? {} : { servername: host };
  // Node.js would look for the zone in the certificate.
  if (host !== address.host)
    name.checkServerIdentity = (_, certificate) => checkServerIdentity(options.servername || host, certificate);
  return connect({ ...socketTarget(address), ...name, ...options, ALPNProtocols: ["h2"] }).setNoDelay(true);
}
