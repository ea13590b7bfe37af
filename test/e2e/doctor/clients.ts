/** Scenarios of clients that leak watchers or leases, or do not read their events. */
import { connect } from "node:http2";
import { base64, callOn, encodeMessage, frame, GrpcClient, metricBecomes } from "../../support/index.js";
import type { Incident, Scenario } from "./incident.js";

/** Watches one key `count` times. Returns the stream, which is not being read. */
function watch(it: Incident, count: number) {
  const session = connect(it.urlOf(it.members[0])).on("error", () => {});
  it.cluster.onStop(() => session.destroy());
  const headers = {
    ":method": "POST",
    ":path": "/etcdserverpb.Watch/Watch",
    "content-type": "application/grpc",
    "user-agent": "leaky",
  };
  const request = frame(encodeMessage("etcdserverpb.WatchRequest", { create_request: { key: base64("a") } }));
  const stream = session.request(headers).on("error", () => {});
  stream.write(Buffer.concat(Array.from({ length: count }, () => request)));
  return stream;
}

async function repeat(it: Incident, hundreds: number, path: string, request: Record<string, string>): Promise<void> {
  const client = new GrpcClient(it.members[0].clientPort);
  for (let i = 0; i < hundreds; i++)
    await Promise.all(Array.from({ length: 100 }, () => callOn(client, path, request, { "user-agent": "leaky" })));
  client.close();
}

export const clientScenarios: readonly Scenario[] = [
  {
    name: "a client leaks watchers",
    cures: ["watcher-leak"],
    isQuick: true,
    async run(it) {
      await it.start(1);
      const stream = watch(it, 2500).resume();
      await it.cure(
        { "watcher-leak": it.isEtcd ? /2500 watchers\nRestart the client/ : /2500 watches belong to .*leaky/ },
        () => stream.session!.destroy(),
      );
    },
  },
  {
    name: "a client does not read its events",
    cures: ["slow-watchers"],
    async run(it) {
      const [a] = await it.start(1, ["--unsafe-no-fsync"]);
      const stream = watch(it, 1);
      await metricBecomes(a.clientPort, "etcd_debugging_mvcc_watcher_total", 1);
      await repeat(it, 20, "KV/Put", { key: base64("a"), value: base64("v".repeat(5000)) });
      await it.cure({ "slow-watchers": /Restart the client/ }, () => stream.session!.destroy());
    },
  },
  {
    name: "a client leaks leases",
    cures: ["lease-leak"],
    async run(it) {
      await it.start(1, ["--unsafe-no-fsync"]);
      await repeat(it, 12, "Lease/LeaseGrant", { TTL: "20" });
      await it.cure({ "lease-leak": it.isEtcd ? /expire in about 20 s/ : /leases belong to .*leaky/ }, (fix) =>
        it.paste(fix),
      );
    },
  },
];
