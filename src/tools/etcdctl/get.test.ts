import assert from "node:assert/strict";
import { test } from "node:test";
import { SortOrder } from "../../proto/index.js";
import type { Values } from "../cli/index.js";
import { getRequest, type getFlags } from "./get.js";

test("a limited get requests its sort order explicitly, because etcd would otherwise sort only the first keys", () => {
  const orderOf = (sortBy: string, limit: number): number | undefined =>
    getRequest(["k"], { consistency: "l", order: "", "sort-by": sortBy, limit } as Values<typeof getFlags>).sortOrder;
  assert.deepEqual(
    [orderOf("MODIFY", 5), orderOf("MODIFY", 0), orderOf("KEY", 5)],
    [SortOrder.ASCEND, SortOrder.NONE, SortOrder.NONE],
  );
});
