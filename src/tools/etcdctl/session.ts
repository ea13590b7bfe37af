/** State shared by etcdctl's commands: the global flags, the output format, and connections to the cluster. */
import { readFileSync } from "node:fs";
import { openErrorText, type Environment } from "../../platform/base/index.js";
import {
  clientText,
  EtcdClient,
  rpcText,
  type EtcdClientOptions,
  type Failure,
  tlsOptionsError,
  type TlsOptions,
} from "../../client/index.js";
import { clusterRpc, type Method } from "../../proto/index.js";
import { RangeReader } from "../bulk/index.js";
import {
  badArguments,
  promptPassword,
  CommandError,
  ExitCode,
  FlagSet,
  log,
  printError,
  readEnvironment,
} from "../cli/index.js";
import type { Invocation, Flags, Values } from "../cli/index.js";
import { EtcdError } from "../../proto/errors/index.js";
import { Display } from "./display.js";
import { clusterFlag, globalFlags } from "./global-flags.js";

const watchVariables = ["ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"];

/** TLS settings and credentials for a connection. */
interface ConnectionSecurity {
  readonly tls: TlsOptions | undefined;
  readonly user: EtcdClientOptions["user"];
  readonly token: string | undefined;
}

export class Session {
  readonly flags: Values<typeof globalFlags>;
  readonly display: Display;
  readonly endpoints: readonly string[];
  readonly security: ConnectionSecurity;
  /** Whether --command-timeout was set explicitly. If so, it also applies to long-running commands. */
  readonly isTimeoutGiven: boolean;
  readonly #startMs = performance.now();
  readonly #cleanups: (() => void)[];

  private constructor(
    flags: Values<typeof globalFlags>,
    { endpoints, security, isTimeoutGiven }: Pick<Session, "endpoints" | "security" | "isTimeoutGiven">,
    cleanups: (() => void)[],
  ) {
    this.#cleanups = cleanups;
    this.flags = flags;
    this.isTimeoutGiven = isTimeoutGiven;
    this.endpoints = endpoints;
    this.security = security;
    this.display = new Display(flags["write-out"], flags.hex);
  }

  /** Creates a session: applies environment variables and validates the global flags. */
  static async of({ flagSet, command, environment, cleanups }: Invocation<Flags>): Promise<Session> {
    const inherited = command.inheritedFlags().entries();
    const names = inherited.map(({ name }) => name);
    const known = command.name === "watch" ? watchVariables : [];
    readEnvironment(flagSet, environment, { names, prefix: "ETCDCTL", known });
    const flags = flagSet.values(globalFlags);
    if (flags.debug)
      for (const { name } of inherited) printError(`${variableLine(name, flagSet.values(globalFlags))}\n`);
    const endpoints = await endpointsOf(flags);
    const tls = tlsOf(flags, (name) => flagSet.isChanged(name));
    const isTimeoutGiven = flagSet.isChanged("command-timeout");
    return new Session(
      flags,
      { endpoints, security: { tls, ...credentialsOf(flags, command.isExtension) }, isTimeoutGiven },
      cleanups,
    );
  }

  /** Deadline for a short-running command, measured from the creation of the session. */
  get deadline(): number {
    return this.#startMs + this.flags["command-timeout"];
  }

  /** Connects and makes one call, for commands that make no other. Throws EtcdError. */
  async callOnce<Request, Response>(
    method: Method<Request, Response>,
    request: NoInfer<Request>,
    options: { readonly isRepeatable?: boolean } = {},
  ): Promise<Response> {
    const client = await this.connect();
    return client.invoke(method, request, { deadline: this.deadline, ...options });
  }

  async rangeReader(): Promise<RangeReader> {
    return new RangeReader(await this.connect(), this.flags["command-timeout"]);
  }

  /** Returns an authenticated client for the endpoints. It is closed when the command finishes. */
  async connect(
    endpoints = this.endpoints,
    security: ConnectionSecurity = this.security,
    overrides: Partial<EtcdClientOptions> = {},
  ): Promise<EtcdClient> {
    if (endpoints.length === 0) throw new CommandError(ExitCode.BadConnection, "etcdclient: no available endpoints");
    const problem = await tlsOptionsError(security.tls);
    if (problem !== undefined) throw badArguments(problem);
    const { flags } = this;
    const client = new EtcdClient({
      endpoints,
      ...security,
      keepAlive: { everyMs: flags["keepalive-time"], timeoutMs: flags["keepalive-timeout"] },
      requestBytesMax: flags["max-request-bytes"] || undefined,
      responseBytesMax: flags["max-recv-bytes"] || undefined,
      onFailure: logFailure,
      ...overrides,
    });
    this.#cleanups.push(() => client.close());
    try {
      await client.authenticate(performance.now() + flags["dial-timeout"]);
    } catch (error) {
      throw new CommandError(ExitCode.BadConnection, clientText(error));
    }
    return client;
  }
}

const connectionFlagNames = [
  "cacert",
  "cert",
  "key",
  "insecure-skip-tls-verify",
  "insecure-transport",
  "user",
  "password",
  "auth-jwt-token",
  "dial-timeout",
] as const;

/** How to connect to a cluster, for programs other than etcdctl that accept its flags. */
export interface ConnectionSettings extends ConnectionSecurity {
  /** The paths of the TLS files, or "" for those that are not set. */
  readonly files: Pick<TlsFiles, "cacert" | "cert" | "key">;
  readonly dialTimeoutMs: number;
}

/**
 * Applies etcdctl's rules to the TLS and authentication flags in `given` and to their ETCDCTL_* variables. Other
 * variables are ignored. Prompts for a missing password. Throws CommandError or FlagError.
 */
export async function readConnectionSettings(
  given: Readonly<Partial<Record<(typeof connectionFlagNames)[number], string>>>,
  environment: Environment,
): Promise<ConnectionSettings> {
  const flagSet = new FlagSet();
  flagSet.add(globalFlags);
  for (const [name, value] of Object.entries(given)) flagSet.set(name, value);
  const variables = new Set(connectionFlagNames.map(variableOf));
  const relevant = Object.fromEntries(Object.entries(environment).filter(([name]) => variables.has(name)));
  readEnvironment(flagSet, relevant, { names: connectionFlagNames, prefix: "ETCDCTL", known: [...variables] });
  const flags = flagSet.values(globalFlags);
  const tls = tlsOf(flags, (name) => flagSet.isChanged(name));
  const problem = await tlsOptionsError(tls);
  if (problem !== undefined) throw badArguments(problem);
  const { cacert, cert, key } = flags;
  return { tls, ...credentialsOf(flags, true), files: { cacert, cert, key }, dialTimeoutMs: flags["dial-timeout"] };
}

const variableOf = (name: string): string => `ETCDCTL_${name.toUpperCase().replaceAll("-", "_")}`;

/** The part of each flag's value that --debug must not print. */
const secretParts: Readonly<Record<string, RegExp>> = { password: /.+/s, "auth-jwt-token": /.+/s, user: /(?<=:).+/s };

function variableLine(name: string, flags: Readonly<Record<string, unknown>>): string {
  const value = flags[name];
  const text = Array.isArray(value) ? `[${value.join(" ")}]` : String(value);
  const secret = secretParts[name];
  return `${variableOf(name)}=${secret === undefined ? text : text.replace(secret, "(not shown)")}`;
}

/** Logs a failed attempt. Otherwise its cause would be lost when a retry or the deadline replaces the error. */
export function logFailure({ method, endpoint, attempt, error }: Failure): void {
  const fields = { logger: "etcd-client", peer: endpoint, method, attempt, error: rpcText(error) };
  log("warn", "retrying of unary invoker failed", fields);
}

async function endpointsOf(flags: Values<typeof globalFlags>): Promise<readonly string[]> {
  if (flags["discovery-srv"] !== "") {
    const { discover } = await import("./discovery.js");
    const found = await discover(flags["discovery-srv"], flags["discovery-srv-name"], flags["insecure-discovery"]);
    if (found.length > 0) return found;
  }
  return flags.endpoints.map((endpoint) => endpoint.trim());
}

function tlsOf(flags: Values<typeof globalFlags>, isGiven: (name: string) => boolean): TlsOptions | undefined {
  for (const name of ["cert", "key", "cacert"] as const) {
    if (flags[name] === "" && isGiven(name)) throw badArguments(`empty string is passed to --${name} option`);
  }
  return tlsFrom({
    ...flags,
    serverName: flags["insecure-discovery"] ? "" : flags["discovery-srv"],
    isInsecure: flags["insecure-transport"],
    skipVerify: flags["insecure-skip-tls-verify"],
  });
}

interface TlsFiles {
  readonly cert: string;
  readonly key: string;
  readonly cacert: string;
  readonly serverName: string;
  readonly isInsecure: boolean;
  readonly skipVerify: boolean;
}

/** Builds the TLS options. Returns undefined if the flags do not enable TLS; https:// endpoints then still use it. */
export function tlsFrom({ cert, key, cacert, serverName, isInsecure, skipVerify }: TlsFiles): TlsOptions | undefined {
  if (cert + key + cacert + serverName === "" && isInsecure && !skipVerify) return undefined;
  if ((cert === "") !== (key === ""))
    throw badArguments(`KeyFile and CertFile must both be present[key: ${key}, cert: ${cert}]`);
  return { cert: readPem(cert), key: readPem(key), ca: readPem(cacert), serverName, skipVerify };
}

export function readPem(path: string): Buffer | undefined {
  if (path === "") return undefined;
  try {
    return readFileSync(path);
  } catch (error) {
    throw badArguments(openErrorText(path, error));
  }
}

/** Extension commands prompt on standard error, because their output is meant to be redirected. */
function credentialsOf(
  flags: Values<typeof globalFlags>,
  isExtension: boolean,
): Pick<ConnectionSecurity, "user" | "token"> {
  if (flags["auth-jwt-token"] !== "") return { user: undefined, token: flags["auth-jwt-token"] };
  return {
    user: userOf(flags.user, flags.password, "Password: ", isExtension ? printError : undefined),
    token: undefined,
  };
}

/**
 * Parses "name:password", or a bare name. For a bare name, it uses `password` or, if that is empty, prompts for one.
 */
export function userOf(
  user: string,
  password: string,
  prompt: string,
  write?: (text: string) => void,
): EtcdClientOptions["user"] {
  if (user === "") return undefined;
  if (password !== "") return { name: user, password };
  const colon = user.indexOf(":");
  if (colon === -1) return { name: user, password: promptPassword(prompt, write) };
  return { name: user.slice(0, colon), password: user.slice(colon + 1) };
}

/**
 * Awaits `body` and converts an EtcdError (from the server or the connection) into a CommandError with exit code
 * `code`. If `what` is given, the message is "what (error)".
 */
export async function orFail<T>(body: Promise<T>, code: number = ExitCode.Error, what = ""): Promise<T> {
  try {
    return await body;
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
    const text = clientText(error);
    throw new CommandError(code, what === "" ? text : `${what} (${text})`);
  }
}

/**
 * Returns the endpoints that a per-endpoint command addresses: those in --endpoints or, with --cluster, the client URLs
 * of all members.
 */
export async function targetEndpoints(session: Session, invocation: Invocation<Flags>): Promise<readonly string[]> {
  if (!invocation.flagSet.values(clusterFlag).cluster) return session.flags.endpoints;
  const client = await session.connect();
  try {
    const { members } = await client.invoke(
      clusterRpc.MemberList,
      { linearizable: true },
      { deadline: session.deadline },
    );
    return members.flatMap(({ clientURLs }) => clientURLs);
  } catch (error) {
    const text = `failed to fetch endpoints from etcd cluster member list: ${clientText(error)}`;
    throw new CommandError(ExitCode.Error, text);
  } finally {
    client.close();
  }
}
