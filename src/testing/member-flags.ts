/** The flags that place a local member. The test server, the end-to-end tests and `npm run cluster` all use them. */

interface MemberAddresses {
  /** Without it, the member takes its name from its environment, or has the default name. */
  readonly name?: string;
  readonly dataDir: string;
  readonly listenClientUrl: string;
  /** Default: `listenClientUrl`. */
  readonly advertiseClientUrl?: string | undefined;
  readonly listenPeerUrl: string;
  /** The URL that peers dial, which may be that of a proxy. Default: `listenPeerUrl`. */
  readonly advertisePeerUrl?: string | undefined;
}

export function memberFlags(member: MemberAddresses): string[] {
  return [
    ...(member.name === undefined ? [] : [`--name=${member.name}`]),
    `--data-dir=${member.dataDir}`,
    `--listen-client-urls=${member.listenClientUrl}`,
    `--advertise-client-urls=${member.advertiseClientUrl ?? member.listenClientUrl}`,
    `--listen-peer-urls=${member.listenPeerUrl}`,
    `--initial-advertise-peer-urls=${member.advertisePeerUrl ?? member.listenPeerUrl}`,
  ];
}

/** Returns the value of --initial-cluster. */
export function initialClusterOf(members: readonly { readonly name: string; readonly peerUrl: string }[]): string {
  return members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
}
