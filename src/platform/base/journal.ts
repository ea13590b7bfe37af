/**
 * Encodes log lines in the native protocol of systemd's journal: one datagram per line, with the same fields that etcd
 * sends.
 */

/** Path of the journal's Unix datagram socket. */
export const journalSocket = "/run/systemd/journal/socket";

/** Maps zap's log levels to syslog priorities. */
const priorities: Readonly<Record<string, number>> = { debug: 7, info: 6, warn: 4, error: 3, panic: 2, fatal: 2 };
/** Maximum message length in characters. It keeps an entry below the datagram size limit of about 200 KiB. */
const messageLengthMax = 48 << 10;

/** Returns the journal entry for the log line `text`. `json` is the same line in JSON format. */
export function journalEntry(text: string, json: string): Buffer {
  const { level = "info", caller = "" } = JSON.parse(json) as Partial<Record<string, string>>;
  const message = Buffer.from(text.trimEnd().slice(0, messageLengthMax));
  // MESSAGE uses the length-prefixed encoding, which allows line breaks in the value.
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
