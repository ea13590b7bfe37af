/** Commands that form a secure cluster without a service, from the certificates of docs/installation.md. */
import { blocksOf, type Host } from "./operator.js";

const [create = ""] = await blocksOf("installation.md", "sh", "Create the certificates");
export const certificates: readonly string[] = create.trimEnd().split(/(?<!\\)\n/);

export const users: readonly string[] = [
  "export ETCDCTL_ENDPOINTS=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379",
  "export ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=root.crt ETCDCTL_KEY=root.key",
  "etcdctl user add root --no-password",
  "etcdctl auth enable",
];

export const startOn = (host: Host): string =>
  `etcd --name n${host} \\
  --initial-cluster n1=https://10.0.0.1:2380,n2=https://10.0.0.2:2380,n3=https://10.0.0.3:2380 \\
  --listen-peer-urls https://10.0.0.${host}:2380 --initial-advertise-peer-urls https://10.0.0.${host}:2380 \\
  --listen-client-urls https://10.0.0.${host}:2379 --advertise-client-urls https://10.0.0.${host}:2379 \\
  --cert-file member.crt --key-file member.key --trusted-ca-file ca.crt --client-cert-auth \\
  --peer-cert-file member.crt --peer-key-file member.key --peer-trusted-ca-file ca.crt --peer-client-cert-auth \\
  --peer-cert-allowed-cn etcd`;
