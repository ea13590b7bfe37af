/**
 * Recognizes the requests that older etcd releases apply differently from etcd 3.7.5, whose rules etcd-ts follows. A
 * Raft entry does not say which releases will apply it, so the member rejects such a request before proposing it.
 * See docs/migrate.md.
 *
 * Thread: main.
 */
import { AlarmAction, type AlarmRequest, AlarmType, type RequestOp, type TxnRequest } from "../../proto/index.js";
import { isBackward } from "../../state/auth/index.js";
import { hasPut } from "./validate-txn.js";

const someOp = (txn: TxnRequest, matches: (op: RequestOp) => boolean): boolean =>
  txn.success.some(matches) || txn.failure.some(matches);

/**
 * Returns whether a member of a cluster of this version may skip one of the transaction's permission checks. Releases
 * before 3.5.30 and 3.6.12 can ignore nested transactions, and the `lease` and `prev_kv` of a put.
 */
export function mayBypassPermissions(txn: TxnRequest, clusterVersion: string | null): boolean {
  return clusterVersion !== "3.7.0" && someOp(txn, hasNewerPermissionCheck);
}

function hasNewerPermissionCheck({ request }: RequestOp): boolean {
  if (request?.case === "requestPut") return request.value.prevKv || request.value.lease !== 0n;
  return request?.case === "requestTxn";
}

/** Returns whether the transaction names a range whose authorization can depend on the order of a role's entries. */
export function hasBackwardRange(txn: TxnRequest): boolean {
  // The loop also visits the nested transactions that it appends. Recursion could overflow the stack.
  const txns = [txn];
  for (const { compare, success, failure } of txns) {
    if (compare.some(isBackward)) return true;
    for (const { request } of success.concat(failure)) {
      if (request?.case === "requestTxn") txns.push(request.value);
      else if (request !== undefined && request.case !== "requestPut" && isBackward(request.value)) return true;
    }
  }
  return false;
}

/** Returns whether a member may apply the transaction despite NOSPACE, as releases before 3.5.33, 3.6.14 and 3.7.1 do. */
export function mayBypassNoSpace(txn: TxnRequest): boolean {
  return !someOp(txn, isPut) && hasPut(txn);
}

const isPut = ({ request }: RequestOp): boolean => request?.case === "requestPut";

/** Returns whether the request raises an alarm of an unknown type in a cluster of etcd 3.5, whose members would panic. */
export function isFatalAlarm({ action, alarm }: AlarmRequest, clusterVersion: string | null): boolean {
  // A new cluster has version 3.0 until all of its members have responded.
  const mayHaveEtcd35 = [null, "3.0.0", "3.5.0"].includes(clusterVersion);
  return mayHaveEtcd35 && action === AlarmAction.ACTIVATE && (alarm < 0 || alarm > AlarmType.CORRUPT);
}
