/** The notation of txn.table.txt. */
import { wordOf } from "../../platform/base/table.test-support.js";
import { decodeTxnRequest } from "../../proto/index.js";

/** Formats the comparison in an encoded TxnRequest. */
export function comparisonText(request: Uint8Array): string {
  const { key, target, result, targetUnion } = decodeTxnRequest(request).compare[0]!;
  const { case: field, value } = targetUnion!;
  return [
    ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"][target],
    wordOf(key),
    ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"][result],
    `${field}=${value instanceof Uint8Array ? wordOf(value) : value}`,
  ].join(" ");
}
