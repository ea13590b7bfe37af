/** Forms a cluster whose peer URLs have IPv6 zones. The argument is the server program of the first member. */
import { ourBinaries, until } from "../../support/index.js";
import { cableIndex, startCluster } from "./network.js";

const [program = ""] = process.argv.slice(2);
// etcd cannot verify a certificate for an address with a zone.
const schemes = program === ourBinaries.etcd ? ["http", "https"] : ["http"];
const urls = schemes.flatMap((scheme) => ["cable0", cableIndex].map((zone) => `${scheme}://[fe80::1%25${zone}]`));
const members = await startCluster(urls.map((url, i) => [i === 0 ? program : ourBinaries.etcd, `${url}:${3000 + i}`]));
const dialedPeer = /established TCP streaming.*"stream-reader-type".*"remote-peer-id":"(\w+)"/;
for (const { log } of members)
  await until(
    () => new Set(log.flatMap((line) => dialedPeer.exec(line)?.[1] ?? [])).size === members.length - 1,
    "a stream from every peer",
  );
await Promise.all(members.map((member) => member.kill()));
