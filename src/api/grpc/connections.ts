/**
 * Tracks the remote address and certificate identity of each client connection.
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import { CallFlag, MetadataTag, type CallBatchReader } from "../../platform/native/index.js";
import { logRejected } from "../../platform/tls/index.js";

/** The origin of a connection's calls. */
interface Origin {
  /** "ip:port"; empty for calls of the JSON gateway. */
  readonly address: string;
  /**
   * Subject common name of the leaf certificate in the client's first verified chain. The edge reports it in the
   * connection's Connect record (`MetadataTag.CommonName`, in UTF-8). Empty if there is no certificate or
   * --client-cert-auth is off, because only with that flag may it identify a user.
   */
  readonly commonName: string;
}

const unknownOrigin: Origin = { address: "", commonName: "" };

function textOf(bytes: Uint8Array | undefined): string {
  return bytes === undefined ? "" : Buffer.from(bytes).toString();
}

export class Connections {
  readonly #origins = new Map<number, Origin>();
  /** Caches the last lookup, because consecutive calls usually come from the same connection. */
  #lastId = -1;
  #last = unknownOrigin;

  get count(): number {
    return this.#origins.size;
  }

  /** Handles a Connect record. */
  opened(record: CallBatchReader): void {
    this.#lastId = -1;
    this.#origins.set(record.connectionId, {
      address: textOf(record.metadata(MetadataTag.RemoteAddress)),
      commonName: textOf(record.metadata(MetadataTag.CommonName)),
    });
  }

  closed(connectionId: number): void {
    this.#lastId = -1;
    this.#origins.delete(connectionId);
  }

  of(connectionId: number): Origin {
    if (connectionId === this.#lastId) return this.#last;
    this.#lastId = connectionId;
    this.#last = this.#origins.get(connectionId) ?? unknownOrigin;
    return this.#last;
  }

  /**
   * Returns the user for a call without a token, or "" if there is none. The certificate of a call that came through a
   * gateway identifies the gateway and not its client, so it is ignored.
   */
  userOf({ connectionId, flags }: Pick<CallBatchReader, "connectionId" | "flags">): string {
    return (flags & CallFlag.Gateway) !== 0 ? "" : this.of(connectionId).commonName;
  }
}

/** Logs a Rejected record, which reports a failed TLS handshake. */
export function logRejectedClient(record: CallBatchReader, logger: Logger): void {
  const listOf = (tag: number): string[] | null => {
    const names = record.metadata(tag);
    return names === undefined ? null : textOf(names).split(",").filter(Boolean);
  };
  logRejected(logger, "client", {
    remote: textOf(record.metadata(MetadataTag.RemoteAddress)),
    serverName: textOf(record.metadata(MetadataTag.ServerName)),
    ipAddresses: listOf(MetadataTag.IpAddresses),
    dnsNames: listOf(MetadataTag.DnsNames),
    error: textOf(record.metadata(MetadataTag.Reason)),
  });
}
