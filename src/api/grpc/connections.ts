/**
 * Who is at the other end of each connection.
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
   * Whom the client's certificate names: the subject's common name of the leaf of the first chain that was verified, as
   * the edge has it from the handshake and tells in the connection's Connect record (`MetadataTag.CommonName`, in UTF-8).
   * Empty without a certificate, and unless --client-cert-auth is set, for only then may it stand for a user.
   */
  readonly commonName: string;
}

const unknownOrigin: Origin = { address: "", commonName: "" };

function textOf(bytes: Uint8Array | undefined): string {
  return bytes === undefined ? "" : Buffer.from(bytes).toString();
}

export class Connections {
  readonly #origins = new Map<number, Origin>();
  /** Calls of one connection come in runs, so the last look-up is often the next one's answer. */
  #lastId = -1;
  #last = unknownOrigin;

  /** A Connect record. */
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
   * The user as whom a call without a token is made; empty: nobody. A certificate that came with a call of some gateway
   * is that gateway's own, and says nothing of who has asked it.
   */
  userOf({ connectionId, flags }: Pick<CallBatchReader, "connectionId" | "flags">): string {
    return (flags & CallFlag.Gateway) !== 0 ? "" : this.of(connectionId).commonName;
  }
}

/** Tells of a Rejected record. */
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
