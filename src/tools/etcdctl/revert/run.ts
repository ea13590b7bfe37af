/** What the goals of etcdctl revert share. */
import type { Session } from "../session.js";
import type { OldRevisions } from "./old-revisions.js";
import type { Goal, RevertInvocation } from "./options.js";
import type { Selection } from "./selection.js";
import type { Source } from "./source.js";

/** One run of the command. */
export interface Run {
  readonly invocation: RevertInvocation;
  readonly goal: Goal;
  readonly session: Session;
  readonly selection: Selection;
  readonly cluster: OldRevisions;
  readonly source: Source;
}
