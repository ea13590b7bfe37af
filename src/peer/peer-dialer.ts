/** Connections to other members, by TLS where a URL says so. */
import { Agent, type ClientRequestArgs } from "node:http";
import { connect, isIP, type LookupFunction, type OnReadOpts, type Socket } from "node:net";
import { callbackify } from "node:util";
import { resolveHost } from "../platform/native/index.js";
import type { PeerAddress } from "./peer-address.js";
import type { PeerTls } from "./peer-tls.js";

/** Streams are read into it, one after another: whoever reads is done before the next one does. */
const streamBuffer = Buffer.allocUnsafeSlow(256 << 10);

/** Replaces Node's lookup, which shares two threads of libuv's pool among all names. */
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

  /** `localAddress`: from where others are dialled; the system chooses when it is not given. */
  constructor(tls: PeerTls, localAddress?: string) {
    this.#tls = tls;
    this.#localAddress = localAddress;
  }

  connect(address: PeerAddress, isSecure: boolean): Socket {
    return this.#dial(address, isSecure);
  }

  /** Gives what comes to `take`, always in the same memory: to be read at once. */
  stream(address: PeerAddress, isSecure: boolean, onData: (bytes: Uint8Array) => void): Socket {
    const callback = (length: number): boolean => {
      onData(streamBuffer.subarray(0, length));
      return true;
    };
    return this.#dial(address, isSecure, { buffer: streamBuffer, callback });
  }

  /** Heartbeats are small and must not wait for more: nothing waits for it. */
  #dial(address: PeerAddress, isSecure: boolean, onread?: OnReadOpts): Socket {
    const reading = onread && { onread };
    if ("path" in address) return connect({ ...address, ...reading });
    const from = this.#localAddress === undefined ? {} : { localAddress: this.#localAddress };
    return isSecure
      ? this.#tls.dial({ ...address, ...from }, onread)
      : connect({ ...address, ...from, noDelay: true, lookup, ...reading });
  }
}

/** Keeps connections for further requests, whichever way they are made. */
export class PeerAgent extends Agent {
  /** As each request says how it is made. */
  override createConnection(options: ClientRequestArgs): Socket {
    return options.createConnection!(options, () => {}) as Socket;
  }
}
