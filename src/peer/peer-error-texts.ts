/** Error texts in responses between peers. The receiving side matches on them, so they must be identical to etcd's. */

export const incompatibleVersion = "incompatible version";
export const clusterMismatch = "cluster ID mismatch";
export const learnerNotReady = "etcdserver: can only promote a learner member which is in sync with leader";
export const notLearner = "membership: can only promote a learner member";
export const idNotFound = "membership: ID not found";
export const leaseNotFound = "lease not found";
export const notPrimary = "not a primary lessor";
export const removedSender = '{"message":"cannot process message from removed member"}';
export const wrongReceiver = '{"message":"cannot process message to mismatch member"}';
export const compactedText = "mvcc: required revision has been compacted";
export const futureRevisionText = "mvcc: required revision is a future revision";
/** An etcd-ts extension. */
export const historyMismatch = "the members have diverged";
