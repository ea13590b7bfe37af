/** Parses addresses like Go's net.SplitHostPort. */
export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** Parses "host:port", "[::1]:port" or ":port". Returns undefined for anything else. */
export function splitHostPort(address: string): HostPort | undefined {
  const match = /^(?:\[([^\]]*)\]|([^:[\]]*)):(\d*)$/.exec(address);
  return match === null ? undefined : { host: match[1] ?? match[2]!, port: Number(match[3]) };
}
