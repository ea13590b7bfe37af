/** etcdctl's TLS and authentication flags, which the benchmark accepts together with --endpoints. */
import type { ConnectionSettings } from "../../../src/tools/etcdctl/index.js";

const text = { type: "string" } as const;

/** The flags, in the format of `parseArgs`. */
export const connectionOptions = {
  cacert: text,
  cert: text,
  key: text,
  "insecure-skip-tls-verify": { type: "boolean" },
  user: text,
  password: text,
  "auth-jwt-token": text,
  "dial-timeout": text,
} as const;

type FlagName = keyof typeof connectionOptions;

/** The values of the flags that were given. */
export type ConnectionFlags = Readonly<Partial<Record<FlagName, string>>>;

export const connectionUsage = `  --cacert FILE, --cert FILE, --key FILE, --insecure-skip-tls-verify, --user NAME[:PASSWORD], --password TEXT,
  --auth-jwt-token TEXT, --dial-timeout 2s
                    connect to that cluster as etcdctl does; variables such as ETCDCTL_PASSWORD work too`;

/** Extracts the flags from the parsed command line. */
export function connectionFlagsOf(values: Readonly<Partial<Record<FlagName, string | boolean>>>): ConnectionFlags {
  const given = (Object.keys(connectionOptions) as FlagName[]).filter((name) => values[name] !== undefined);
  return Object.fromEntries(given.map((name) => [name, String(values[name])]));
}

/**
 * Combines the flags with their environment variables. It then removes the credentials from `environment`, so that
 * child processes do not inherit them.
 */
export async function takeConnectionSettings(
  flags: ConnectionFlags,
  environment: NodeJS.ProcessEnv,
): Promise<ConnectionSettings> {
  const { readConnectionSettings } = await import("../../../src/tools/etcdctl/index.js");
  try {
    return await readConnectionSettings(flags, environment);
  } catch (error) {
    // For this conflict, etcdctl logs the variable's name and throws an error without a message.
    if ((error as Error).message !== "") throw error;
    throw new Error("a flag and its ETCDCTL_ variable are both set", { cause: error });
  } finally {
    for (const name of ["ETCDCTL_USER", "ETCDCTL_PASSWORD", "ETCDCTL_AUTH_JWT_TOKEN"]) delete environment[name];
  }
}
