/** Sums up the state of the cluster in a word or two. */
import type { Overview } from "../../protocol.js";
import type { Tone } from "../ui/parts.js";

export function healthOf({ quorum, findings, members }: Overview): { tone: Tone; title: string } {
  if (quorum === "unreachable") return { tone: "bad", title: "Unreachable" };
  if (quorum === "lost") return { tone: "bad", title: "No quorum" };
  if (findings.some(({ severity }) => severity === "critical")) return { tone: "bad", title: "Critical" };
  if (findings.some(({ severity }) => severity === "warning")) return { tone: "warn", title: "Needs attention" };
  if (quorum === "unknown" || members.some(({ status }) => status === null))
    return { tone: "plain", title: "Not fully checked" };
  return { tone: "good", title: "Healthy" };
}
