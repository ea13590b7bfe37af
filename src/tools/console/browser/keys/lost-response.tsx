/** Says that the outcome of a write is unknown, and keeps asking the cluster until it is known. */
import { useEffect } from "preact/hooks";
import type { Outcome, RequestOf } from "../../protocol.js";
import { useCall } from "../state.js";
import { errorTitles, Notice } from "../ui/parts.js";

export const outcomePollMs = 1000;

export function UnknownOutcome() {
  return (
    <Notice tone="bad" title={errorTitles["outcome-unknown"]}>
      Its response was lost. The page finds out as soon as the console and the cluster respond.
    </Notice>
  );
}

interface LostResponseProps {
  write: RequestOf<"outcome">;
  onApplied: (outcome: Outcome) => void;
}

export function LostResponse({ write, onApplied }: LostResponseProps) {
  const { data, error } = useCall("outcome", write, outcomePollMs);
  useEffect(() => {
    if (data?.state === "applied") onApplied(data);
  }, [data?.state]);
  if (error !== undefined || data === undefined || data.state === "applied") return <UnknownOutcome />;
  if (data.state === "unknown")
    return (
      <Notice tone="bad" title={errorTitles["outcome-unknown"]}>
        Its response was lost, and other clients have changed the key since. Check its history.
      </Notice>
    );
  return data.state === "unchanged" ? (
    <Notice tone="warn" title="The write has not been applied so far.">
      The key is unchanged. It is safe to try again.
    </Notice>
  ) : (
    <Notice tone="bad" title="The write was not applied.">
      Another client changed the key first.
    </Notice>
  );
}
