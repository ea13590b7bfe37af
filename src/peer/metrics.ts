/** etcd's peer network metrics, labeled by peer ID. */
import { memberIdText } from "../state/membership/index.js";
import type { Registry } from "../platform/metrics/index.js";

export class PeerMetrics {
  readonly active;
  readonly disconnected;
  readonly sentBytes;
  readonly receivedBytes;
  readonly sentFailures;
  readonly receivedFailures;
  readonly offline;
  readonly relayed;
  readonly roundTrips;
  readonly snapshotsSent;
  readonly snapshotsSending;
  readonly snapshotsNotSent;
  readonly snapshotSendSeconds;
  readonly snapshotsReceived;
  readonly snapshotsReceiving;
  readonly snapshotsNotReceived;
  readonly snapshotReceiveSeconds;

  constructor(registry: Registry) {
    this.active = registry.gaugeVector("etcd_network_active_peers");
    this.disconnected = registry.counterVector("etcd_network_disconnected_peers_total");
    this.sentBytes = registry.counterVector("etcd_network_peer_sent_bytes_total");
    this.receivedBytes = registry.counterVector("etcd_network_peer_received_bytes_total");
    this.sentFailures = registry.counterVector("etcd_network_peer_sent_failures_total");
    this.receivedFailures = registry.counterVector("etcd_network_peer_received_failures_total");
    this.offline = registry.gaugeVector("etcd_network_peer_offline");
    this.relayed = registry.gaugeVector("etcd_network_peer_relayed");
    this.roundTrips = registry.histogramVector("etcd_network_peer_round_trip_time_seconds");
    this.snapshotsSent = registry.counterVector("etcd_network_snapshot_send_success");
    this.snapshotsSending = registry.gaugeVector("etcd_network_snapshot_send_inflights_total");
    this.snapshotsNotSent = registry.counterVector("etcd_network_snapshot_send_failures");
    this.snapshotSendSeconds = registry.histogramVector("etcd_network_snapshot_send_total_duration_seconds");
    this.snapshotsReceived = registry.counterVector("etcd_network_snapshot_receive_success");
    this.snapshotsReceiving = registry.gaugeVector("etcd_network_snapshot_receive_inflights_total");
    this.snapshotsNotReceived = registry.counterVector("etcd_network_snapshot_receive_failures");
    this.snapshotReceiveSeconds = registry.histogramVector("etcd_network_snapshot_receive_total_duration_seconds");
  }
}

/** Metric labels for traffic to and from a peer. */
export const toLabel = (id: bigint): { To: string } => ({ To: memberIdText(id) });
export const fromLabel = (id: bigint): { From: string } => ({ From: memberIdText(id) });
