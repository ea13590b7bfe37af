/** A DNS server for name resolution tests. It serves SRV, A and PTR records, and returns NXDOMAIN for unknown names. */
import { execFile, spawnSync } from "node:child_process";
import { createSocket, type Socket } from "node:dgram";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { temporaryDir } from "../../src/platform/base/temporary-dir.test-support.js";

interface SrvRecord {
  readonly host: string;
  readonly port: number;
}

interface DnsRecords {
  readonly srv: Readonly<Record<string, readonly SrvRecord[]>>;
  /** IPv4 addresses by name. */
  readonly addresses: Readonly<Record<string, string>>;
  /** PTR records by reverse name. */
  readonly pointers?: Readonly<Record<string, readonly string[]>>;
  /** Returns true for a name whose queries get no response at all. */
  readonly ignores?: (name: string) => boolean;
}

const typeA = 1;
const typePtr = 12;
const typeSrv = 33;
const noSuchName = 3;
/** Offset of the question's name, after the 12-byte header. Response records point to it. */
const questionAt = 12;

const uint16 = (...values: readonly number[]): Buffer =>
  Buffer.from(values.flatMap((value) => [value >> 8, value & 255]));

const encodeName = (name: string): Buffer =>
  Buffer.concat([
    ...name.split(".").map((label) => Buffer.from(`${String.fromCharCode(label.length)}${label}`)),
    Buffer.of(0),
  ]);

/** RFC 1035 §4.1.2. */
const readQuestion = (query: Buffer): { name: string; type: number; end: number } => {
  const labels: string[] = [];
  let at = questionAt;
  for (let length = query[at]!; length !== 0; length = query[at]!) {
    labels.push(query.toString("latin1", at + 1, at + 1 + length));
    at += 1 + length;
  }
  return { name: labels.join(".").toLowerCase(), type: query.readUInt16BE(at + 1), end: at + 5 };
};

const answersOf = ({ srv, addresses, pointers }: DnsRecords, name: string, type: number): readonly Buffer[] => {
  if (type === typePtr) return (pointers?.[name] ?? []).map(encodeName);
  if (type === typeSrv)
    return (srv[name] ?? []).map(({ host, port }) => Buffer.concat([uint16(0, 0, port), encodeName(host)]));
  const address = addresses[name];
  return type === typeA && address !== undefined ? [Buffer.from(address.split(".").map(Number))] : [];
};

const replyTo = (query: Buffer, records: DnsRecords): Buffer => {
  const { name, type, end } = readQuestion(query);
  const answers = answersOf(records, name, type);
  const isKnown = answers.length > 0 || records.srv[name] !== undefined || records.addresses[name] !== undefined;
  // Flags: response, authoritative, recursion desired and recursion available.
  const flags = 0x8580 | (isKnown ? 0 : noSuchName);
  const encoded = answers.flatMap((data) => [uint16(0xc000 | questionAt, type, 1, 0, 60, data.length), data]);
  const counts = uint16(1, answers.length, 0, 0);
  return Buffer.concat([query.subarray(0, 2), uint16(flags), counts, query.subarray(questionAt, end), ...encoded]);
};

/** Starts the server on `port`. It runs until the returned socket is closed. */
export const serveDns = (records: DnsRecords, port: number): Promise<Socket> =>
  new Promise((resolve, reject) => {
    const socket = createSocket("udp4");
    socket.once("error", reject);
    socket.on("message", (query, from) => {
      if (records.ignores?.(readQuestion(query).name) !== true)
        socket.send(replyTo(query, records), from.port, from.address);
    });
    socket.bind(port, "127.0.0.1", () => resolve(socket));
  });

/** The domain that `runWithOwnDns` puts in the search list. */
const searchDomain = "test";

/**
 * Runs a Node program in a network namespace whose resolver queries 127.0.0.1, so that the program can be the DNS server.
 * Skips the test where namespaces cannot be created.
 */
export async function runWithOwnDns(t: TestContext, program: URL, ...args: readonly string[]): Promise<void> {
  const dir = await temporaryDir();
  t.after(dir.remove);
  const resolver = join(dir.path, "resolv.conf");
  await writeFile(resolver, `nameserver 127.0.0.1\nsearch ${searchDomain}\n`);
  const script = 'ip link set lo up && mount --bind "$0" /etc/resolv.conf && exec "$@"';
  const inOwnNetwork = ["-n", "-m", "sh", "-c", script, resolver];
  const { status, stderr } = spawnSync("unshare", [...inOwnNetwork, "true"], { encoding: "utf8" });
  if (status !== 0) return t.skip(`cannot create a network namespace: ${stderr}`);
  await promisify(execFile)("unshare", [...inOwnNetwork, process.execPath, fileURLToPath(program), ...args]);
}
