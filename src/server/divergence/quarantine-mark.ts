/** The file that keeps a diverged member quarantined across restarts. It holds the reason. */
import { existsSync } from "node:fs";
import { readWritten, writeDurably, type Logger } from "../../platform/base/index.js";

export class QuarantineMark {
  readonly path: string;
  readonly #logger: Logger;

  constructor(path: string, logger: Logger) {
    this.path = path;
    this.#logger = logger;
  }

  /** Returns the reason, or null if the member is not quarantined. */
  read(): string | null {
    return existsSync(this.path) ? readWritten(this.path).trim() || "the reason was not recorded" : null;
  }

  /** A failure is only logged, because the member stays quarantined for as long as it runs. */
  write(reason: string): void {
    try {
      writeDurably(this.path, `${reason}\n`);
    } catch (error) {
      this.#logger.warn("failed to record the quarantine", { path: this.path, error });
    }
  }
}
