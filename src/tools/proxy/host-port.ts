/** Addresses as Go's net.SplitHostPort reads them. */
export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** "host:port", "[::1]:port" or ":port"; undefined for what is none. */
export function splitHostPort(address: string): HostPort | undefined {
  const match = /^(?:\[([^\]]*)\]|([^:[\]]*)):(\d*)$/.exec(address);
  return match === null ? undefined : { host: match[1] ?? match[2]!, port: Number(match[3]) };
}
