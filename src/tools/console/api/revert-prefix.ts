/** Reverts a prefix from the cluster's history, like `etcdctl revert`. */
import { keyToString } from "../../../client/library/keys.js";
import { alignKeys, BatchWriter, Plan, planRevert, RangeReader, type PlanListener } from "../../bulk/index.js";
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
  const [onlyMissing, includesLeased] = [fields.flag("onlyMissing"), fields.flag("includeLeased")];
  const plan = new Plan({ reader, listener, onlyMissing, includesLeased });
  try {
    const revision = previewedAt ?? (await reader.get({ ...range, countOnly: true })).header!.revision;
    const changes = alignKeys(reader.keys({ ...range, revision }), reader.keys({ ...range, revision: target }));
    const { matchesNothing, hazards } = await planRevert(plan, changes, read.signal);
    if (matchesNothing) throw new RequestError("invalid", `No key had this prefix at revision ${target}.`);
    const warnings = hazards.map(({ text }) => `This revert ${text}.`);
    if (previewedAt !== undefined) {
      if (warnings.length > 0 && !fields.flag("isConfirmed"))
        throw new RequestError("invalid", `${warnings.join(" ")} That needs confirmation.`);
      await plan.apply(writer);
    }
    return { ...plan.counts, revision, skippedKeys, warnings };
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
