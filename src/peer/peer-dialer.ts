/** Opens connections to peers, with TLS if the URL requires it. */
import { Agent, type ClientRequestArgs } from "node:http";
import { connect, isIP, type LookupFunction, type OnReadOpts, type Socket } from "node:net";
import { callbackify } from "node:util";
import { resolveHost } from "../platform/native/index.js";
import type { PeerAddress } from "./peer-address.js";
import type { PeerTls } from "./peer-tls.js";

/** Read buffer shared by all streams. This is safe because each read callback finishes before the next read starts. */
const streamBuffer = Buffer.allocUnsafeSlow(256 << 10);

/** Replaces Node's DNS lookup, in which all host names share two threads of libuv's pool. */
const lookup: LookupFunction = (host, { all }, done) =>
  lookupAll(host, (error, addresses) => {
    if (error !== null) done(error, "");
    else if (all === true) done(null, addresses);
    else done(null, addresses[0]!.address, addresses[0]!.family);
  });

const lookupAll = callbackify(async (host: string) =>
  (await resolveHost(host)).map((address) => ({ address, family: isIP(address) })),
);

export class PeerDialer {
  readonly #tls: PeerTls;
  readonly #localAddress: string | undefined;

  /** `localAddress` is the source address for outgoing connections. By default the OS chooses. */
  constructor(tls: PeerTls, localAddress?: string) {
    this.#tls = tls;
    this.#localAddress = localAddress;
  }

  connect(address: PeerAddress, isSecure: boolean): Socket {
    return this.#dial(address, isSecure);
  }

  /**
   * Connects and passes received bytes to `onData`, which must consume them synchronously because the buffer is reused.
   */
  stream(address: PeerAddress, isSecure: boolean, onData: (bytes: Uint8Array) => void): Socket {
    const callback = (length: number): boolean => {
      onData(streamBuffer.subarray(0, length));
      return true;
    };
    return this.#dial(address, isSecure, { buffer: streamBuffer, callback });
  }

  /**
   * Opens a connection with Nagle's algorithm disabled, because small messages such as heartbeats must not be delayed.
   */
  #dial(address: PeerAddress, isSecure: boolean, onread?: OnReadOpts): Socket {
    const reading = onread && { onread };
    if ("path" in address) return connect({ ...address, ...reading });
    const from = this.#localAddress === undefined ? {} : { localAddress: this.#localAddress };
    return isSecure
      ? this.#tls.dial({ ...address, ...from }, onread)
      : connect({ ...address, ...from, noDelay: true, lookup, ...reading });
  }
}

/** A connection pool that lets each request decide how its connection is created. */
export class PeerAgent extends Agent {
  /** Delegates to the request's own `createConnection`. */
  override createConnection(options: ClientRequestArgs): Socket {
    return options.createConnection!(options, () => {}) as Socket;
  }
}
