/** Snapshot metrics. Thread: main. */
import { registry } from "../platform/metrics/index.js";

/** Duration of a snapshot for a client, whether or not it succeeded. */
export const snapshotSeconds = registry.histogram("etcd_disk_backend_snapshot_duration_seconds");
