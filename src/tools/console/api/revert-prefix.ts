/** Reverts a prefix from the cluster's history, like `etcdctl revert`. */
import { keyToString } from "../../../client/library/keys.js";
import { alignKeys, BatchWriter, Plan, RangeReader, type PlanListener } from "../../bulk/index.js";
import type { ResponseOf } from "../protocol.js";
import type { Context } from "./connection.js";
import { failureOf, RequestError } from "./failure.js";
import type { Fields } from "./fields.js";
import { rangeOf } from "./writes.js";

const reportedKeysMax = 20;

/** With `previewedAt`, it applies exactly the plan of that preview, so later writes are conflicts. */
export async function revertPrefix(context: Context, fields: Fields): Promise<ResponseOf<"revertPrefix">> {
  const { grpc, read } = context;
  const [range, target, previewedAt] = [
    rangeOf(fields),
    fields.integer("revision", 1),
    fields.optionalRevision("previewedAt"),
  ];
  const timeoutMs = context.deadline() - performance.now();
  const [reader, writer] = [new RangeReader(grpc, timeoutMs), new BatchWriter(grpc, timeoutMs, read.signal)];
  const skippedKeys: ResponseOf<"revertPrefix">["skippedKeys"] = [];
  const listener: PlanListener = {
    skipped: (key, reason) =>
      void (skippedKeys.length < reportedKeysMax && skippedKeys.push({ key: keyToString(key), reason })),
  };
  const plan = new Plan({ reader, listener, onlyMissing: fields.flag("onlyMissing") });
  try {
    const revision = previewedAt ?? (await reader.get({ ...range, countOnly: true })).header!.revision;
    for await (const change of alignKeys(
      reader.keys({ ...range, revision }),
      reader.keys({ ...range, revision: target }),
    )) {
      read.signal.throwIfAborted();
      await plan.add(change);
    }
    if (previewedAt !== undefined) await plan.apply(writer);
    return { ...plan.counts, revision, skippedKeys };
  } catch (error) {
    if (writer.writtenCount + writer.uncertainCount === 0) throw (error as Error).cause ?? error;
    throw new RequestError(
      "other",
      `The revert stopped partway: ${failureOf(error).message}. Start it again to finish, or revert to revision ${previewedAt} to undo it.`,
    );
  } finally {
    plan.close();
  }
}
