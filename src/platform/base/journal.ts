/**
 * Log lines as systemd's journal takes them by its own protocol: a datagram of fields a line, with those that etcd gives.
 */

/** Where the journal listens. */
export const journalSocket = "/run/systemd/journal/socket";

/** syslog's numbers of zap's levels. */
const priorities: Readonly<Record<string, number>> = { debug: 7, info: 6, warn: 4, error: 3, panic: 2, fatal: 2 };
/** Datagrams have a limit, of 200 KiB or so. */
const messageLengthMax = 48 << 10;

/** The entry for the line `text`, of which `json` is the JSON form. */
export function journalEntry(text: string, json: string): Buffer {
  const { level = "info", caller = "" } = JSON.parse(json) as Partial<Record<string, string>>;
  const message = Buffer.from(text.trimEnd().slice(0, messageLengthMax));
  // With its length before it, a value may have line breaks.
  const length = Buffer.alloc(8);
  length.writeUInt32LE(message.length);
  return Buffer.concat([
    Buffer.from(`PRIORITY=${priorities[level] ?? 6}\nPACKAGE=${caller.replace(/\/?[^/]*$/, "")}\n`),
    Buffer.from("SYSLOG_IDENTIFIER=etcd\nMESSAGE\n"),
    length,
    message,
    Buffer.from("\n"),
  ]);
}
