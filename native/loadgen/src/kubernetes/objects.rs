//! Generates keys and values like those of a kube-apiserver. They have its paths and realistic sizes, and consist of
//! text that repeats across objects, interspersed with unique IDs and hashes.

use crate::run::splitmix;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// One per node, renewed as its heartbeat.
    Leases,
    Nodes,
    Pods,
    Events,
}

pub const RESOURCES: [Resource; 4] = [
    Resource::Leases,
    Resource::Nodes,
    Resource::Pods,
    Resource::Events,
];

const NAMESPACES: u64 = 100;
/// Number of repeated text bytes before each unique eight-digit ID.
const TEXT_BYTES: usize = 56;
/// Text from an object's `managedFields`, which make up a large part of it.
const TEXT: &[u8] = br#"k8s v1 Pod kubelet Update status {"f:metadata":{"f:annotations":{".":{},"f:checksum/config":{}},"f:generateName":{},"f:labels":{".":{},"f:app.kubernetes.io/name":{},"f:pod-template-hash":{}},"f:ownerReferences":{}},"f:spec":{"f:affinity":{},"f:containers":{"k:{\"name\":\"web\"}":{".":{},"f:env":{".":{},"k:{\"name\":\"POD_IP\"}":{".":{},"f:valueFrom":{".":{},"f:fieldRef":{}}}},"f:image":{},"f:imagePullPolicy":{},"f:livenessProbe":{".":{},"f:failureThreshold":{},"f:httpGet":{".":{},"f:path":{},"f:port":{},"f:scheme":{}},"f:periodSeconds":{}},"f:resources":{".":{},"f:limits":{".":{},"f:memory":{}},"f:requests":{".":{},"f:cpu":{},"f:memory":{}}},"f:terminationMessagePath":{},"f:volumeMounts":{}}},"f:dnsPolicy":{},"f:enableServiceLinks":{},"f:restartPolicy":{},"f:schedulerName":{},"f:securityContext":{},"f:serviceAccountName":{},"f:terminationGracePeriodSeconds":{},"f:tolerations":{},"f:volumes":{}}} /var/run/secrets/kubernetes.io/serviceaccount kube-api-access node.kubernetes.io/not-ready Exists NoExecute node.kubernetes.io/unreachable registry.example.com/team/web@sha256: PodScheduled Initialized ContainersReady Ready True"#;

impl Resource {
    /// Returns the prefix of the resource's keys.
    pub fn prefix(self) -> &'static str {
        match self {
            Resource::Leases => "/registry/leases/",
            Resource::Nodes => "/registry/minions/",
            Resource::Pods => "/registry/pods/",
            Resource::Events => "/registry/events/",
        }
    }

    /// Returns the key of the object with this number. Pod and event keys are scattered, like their real names.
    pub fn key(self, number: u64) -> Vec<u8> {
        let hash = splitmix(number);
        let (namespace, name) = (hash % NAMESPACES, hash >> 32);
        let path = match self {
            Resource::Leases => format!("kube-node-lease/node-{number:06}"),
            Resource::Nodes => format!("node-{number:06}"),
            Resource::Pods => format!("team-{namespace:02}/web-{name:08x}-{number:07}"),
            Resource::Events => format!("team-{namespace:02}/web-{name:08x}.{number:016x}"),
        };
        format!("{}{path}", self.prefix()).into_bytes()
    }

    /// Returns the object's value, which starts with the time of its last change.
    pub fn value(self, number: u64, changed: u64) -> Vec<u8> {
        let bytes = match self {
            Resource::Leases => 300,
            Resource::Nodes => 8000,
            Resource::Pods => 4000 + splitmix(number) as usize % 6000,
            Resource::Events => 800,
        };
        let mut value = Vec::with_capacity(bytes + TEXT_BYTES + 8);
        value.extend_from_slice(&changed.to_be_bytes());
        let mut at = 0;
        while value.len() < bytes {
            value.extend_from_slice(&TEXT[at..at + TEXT_BYTES]);
            let unique = splitmix(number ^ (value.len() as u64) << 32) as u32;
            value.extend(
                (0..8).map(|digit| b"0123456789abcdef"[(unique >> (4 * digit)) as usize & 15]),
            );
            at = (at + TEXT_BYTES) % (TEXT.len() - TEXT_BYTES);
        }
        value.truncate(bytes);
        value
    }
}
