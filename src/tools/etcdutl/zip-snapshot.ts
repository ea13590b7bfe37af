/** Extracts the snapshot from a zip archive, as k3s, RKE and RKE2 write them. */
import { createWriteStream } from "node:fs";
import { pipeline } from "node:stream/promises";
import { crc32 } from "node:zlib";
import { openPromise, type Entry, type ZipFile } from "yauzl";
import { quoteText } from "../../platform/base/index.js";
import { formatHeadBytes, formatOfHead } from "../../storage/snap/index.js";

/** Writes the archive's only database to `target`; other entries are ignored. Throws if there is not exactly one. */
export async function extractSnapshot(path: string, target: string): Promise<void> {
  const zip = await openPromise(path, { autoClose: false });
  try {
    const databases: Entry[] = [];
    for await (const entry of zip.eachEntry()) if (await isDatabase(zip, entry)) databases.push(entry);
    const [entry] = databases;
    if (entry === undefined) throw new Error("it holds no snapshot");
    if (databases.length > 1) {
      const names = databases.map(({ fileName }) => quoteText(fileName)).join(", ");
      throw new Error(`it holds several snapshots (${names}); extract the one that you want`);
    }
    await extract(zip, entry, target);
  } finally {
    zip.close();
  }
}

async function isDatabase(zip: ZipFile, entry: Entry): Promise<boolean> {
  if (entry.uncompressedSize < formatHeadBytes) return false;
  let head = Buffer.alloc(0);
  for await (const chunk of await zip.openReadStreamPromise(entry)) {
    head = Buffer.concat([head, chunk as Buffer]);
    if (head.length >= formatHeadBytes) break;
  }
  return ["bbolt", "lmdb"].includes(formatOfHead(head));
}

/** yauzl does not verify checksums. */
async function extract(zip: ZipFile, entry: Entry, target: string): Promise<void> {
  let checksum = 0;
  async function* summed(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      checksum = crc32(chunk, checksum);
      yield chunk;
    }
  }
  await pipeline(await zip.openReadStreamPromise(entry), summed, createWriteStream(target, { mode: 0o600 }));
  if (checksum !== entry.crc32) throw new Error(`${quoteText(entry.fileName)} fails its checksum`);
}
