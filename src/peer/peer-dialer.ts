/** Opens connections to peers, with TLS if the URL requires it. */
import { Agent, type ClientRequestArgs } from "node:http";
import { connect, type Socket } from "node:net";
import { connectTcp } from "../platform/base/index.js";
import { resolveHost, type PeerSocket } from "../platform/native/index.js";
import type { PeerAddress } from "./peer-address.js";
import type { Destination, PeerTls } from "./peer-tls.js";

export class PeerDialer {
  readonly #tls: PeerTls;
  readonly #localAddress: string | undefined;

  /** `localAddress` is the source address for outgoing connections. By default the OS chooses. */
  constructor(tls: PeerTls, localAddress?: string) {
    this.#tls = tls;
    this.#localAddress = localAddress;
  }

  /**
   * Opens a connection with Nagle's algorithm disabled, because small messages such as heartbeats must not be delayed.
   */
  connect(address: PeerAddress, isSecure: boolean): Socket {
    if ("path" in address) return connect(address);
    const destination = this.#destinationOf(address);
    // Node's own DNS lookup would make all host names share two threads of libuv's pool.
    return isSecure ? this.#tls.dial(destination) : connectTcp({ ...destination, noDelay: true }, resolveHost);
  }

  /** Connects a socket for a stream of Raft messages. It closes with the error if that fails. */
  connectStream(address: PeerAddress, isSecure: boolean, into: PeerSocket): void {
    if (isSecure && "host" in address) this.#tls.dialStream(this.#destinationOf(address), into);
    else into.adopt(this.connect(address, false));
  }

  #destinationOf(address: { readonly host: string; readonly port: number }): Destination {
    return this.#localAddress === undefined ? address : { ...address, localAddress: this.#localAddress };
  }
}

/** A connection pool that lets each request decide how its connection is created. */
export class PeerAgent extends Agent {
  /** Delegates to the request's own `createConnection`. */
  override createConnection(options: ClientRequestArgs): Socket {
    return options.createConnection!(options, () => {}) as Socket;
  }
}
