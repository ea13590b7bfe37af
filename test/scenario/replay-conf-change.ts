/** Runs the commands of a confchange transcript against one configuration and its progress tracker. */
import { ConfChangeError, enterJoint, leaveJoint, simple, Tracker, type ChangedConf } from "../../src/raft/index.js";
import { parseChanges } from "./conf-change-text.js";
import { describeConfiguration, describeProgress } from "./describe.js";
import { valuesOf, type Directive } from "./transcript.js";
import { emptyConfState } from "../../src/proto/index.js";

export class ConfChangeReplay {
  readonly #tracker = new Tracker({ inflightMessagesMax: 10, inflightBytesMax: Number.POSITIVE_INFINITY });
  /** Incremented by every command, so that a member's progress shows which command created it. */
  #lastIndex = 0;

  constructor() {
    this.#tracker.switchTo({ confState: emptyConfState, fresh: new Set() }, 0);
  }

  /** Returns the resulting configuration and progress, or the error message. */
  run(directive: Directive): string {
    const lastIndex = this.#lastIndex;
    this.#lastIndex += 1;
    try {
      this.#tracker.switchTo(this.#change(directive), lastIndex);
    } catch (error) {
      if (error instanceof ConfChangeError) return error.message;
      throw error;
    }
    const { confState, members } = this.#tracker;
    return [describeConfiguration(confState), ...describeProgress(members)].join("\n");
  }

  #change(directive: Directive): ChangedConf {
    const { confState } = this.#tracker;
    const changes = parseChanges(directive.input);
    switch (directive.command) {
      case "simple":
        return simple(confState, changes);
      case "enter-joint":
        return enterJoint(confState, changes, valuesOf(directive, "autoleave")[0] === "true");
      case "leave-joint":
        if (changes.length > 0) throw new ConfChangeError("this command takes no input");
        return leaveJoint(confState);
      default:
        throw new Error(`unknown command ${directive.command}`);
    }
  }
}
