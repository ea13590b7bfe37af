/** Tests the syntax of comparisons in etcdctl txn. */
import { test } from "node:test";
import { checkTable } from "../../platform/base/table.test-support.js";
import { encodeTxnRequest } from "../../proto/index.js";
import { CommandError } from "../cli/index.js";
import { parseCompare } from "./txn.js";
import { comparisonText } from "./txn.test-support.js";

test("parses comparisons as in the table", () =>
  checkTable("tools/etcdctl/txn", (line) => {
    try {
      return comparisonText(encodeTxnRequest({ compare: [parseCompare(line)] }));
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      return `exit ${error.code}: ${error.message.replace(line, "LINE")}`;
    }
  }));
