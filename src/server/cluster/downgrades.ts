/**
 * Implements Maintenance.Downgrade: validates, enables or cancels a downgrade of the cluster by one minor version.
 * `ClusterVersions` then lowers the cluster version and ends the downgrade.
 *
 * Thread: main.
 */
import {
  ErrClusterVersionUnavailable,
  ErrDowngradeInProcess,
  ErrInvalidDowngradeTargetVersion,
  ErrNoInflightDowngrade,
  ErrTimeout,
  ErrUnknownMethod,
  ErrWrongDowngradeVersionFormat,
  type EtcdError,
} from "../../proto/errors/index.js";
import type { Logger } from "../../platform/base/index.js";
import {
  clusterVersionText,
  compareMajorMinor,
  parseVersion,
  type DowngradeInfo,
  type Version,
} from "../../state/membership/index.js";
import { encodeDowngradeInfoSetRequest, RequestField } from "../../proto/index.js";
import type { Barriers } from "../requests/barriers.js";
import type { Requests } from "../requests/requests.js";
import { downgradeTargetOf } from "./cluster-versions.js";
import type { ClusterView } from "./cluster-view.js";

/** DowngradeRequest.DowngradeAction. */
const action = { validate: 0, enable: 1, cancel: 2 } as const;

interface DowngradesOptions {
  readonly view: ClusterView;
  readonly barriers: Barriers;
  readonly timeoutMs: number;
  readonly nowMs: () => number;
  readonly logger: Logger;
  readonly requests: Pick<Requests, "proposeInternal">;
}

/** Receives the cluster version in the response's format ("3.7"), or an error. */
type DowngradeDone = (result: { readonly version: string } | { readonly error: EtcdError }) => void;

/** A proposal that waits to be applied. */
interface Proposed {
  readonly enabled: boolean;
  readonly deadlineMs: number;
  readonly done: DowngradeDone;
}

export class Downgrades {
  readonly #options: DowngradesOptions;
  #proposed: Proposed[] = [];

  constructor(options: DowngradesOptions) {
    this.#options = options;
  }

  /** Handles a DowngradeRequest. */
  request(requested: number, versionText: string, done: DowngradeDone): void {
    switch (requested) {
      case action.validate:
        return this.#validate(versionText, done, () => done(this.#versionResult()));
      case action.enable:
        return this.#validate(versionText, this.#warnOnError("reject downgrade request", done), (target) =>
          this.#propose({ enabled: true, targetVersion: `${clusterVersionText(target)}.0` }, done),
        );
      case action.cancel:
        return this.#cancel(done);
      default:
        return done({ error: new ErrUnknownMethod() });
    }
  }

  #versionResult(): { version: string } {
    return { version: clusterVersionText(parseVersion(this.#options.view.version ?? "0.0.0")!) };
  }

  #warnOnError(message: string, done: DowngradeDone): DowngradeDone {
    return (result) => {
      if ("error" in result) this.#options.logger.warn(message, { error: result.error.message });
      done(result);
    };
  }

  #validate(versionText: string, done: DowngradeDone, onValid: (target: Version) => void): void {
    const { view, barriers } = this.#options;
    const target = parseTarget(versionText);
    if (target === undefined) return done({ error: new ErrWrongDowngradeVersionFormat() });
    if (view.version === null) return done({ error: new ErrClusterVersionUnavailable() });
    barriers.linearizable((error) => {
      const allowed = downgradeTargetOf(parseVersion(view.version!)!);
      if (error !== null) done({ error });
      else if (compareMajorMinor(target, allowed) !== 0) done({ error: new ErrInvalidDowngradeTargetVersion() });
      else if (view.downgrade.enabled) done({ error: new ErrDowngradeInProcess() });
      else onValid(target);
    });
  }

  /** Cancels a downgrade. As in etcd, a failure is only logged, and the call still succeeds. */
  #cancel(done: DowngradeDone): void {
    const { view, barriers } = this.#options;
    const finish = this.#warnOnError("failed to cancel downgrade", () => done(this.#versionResult()));
    barriers.linearizable((error) => {
      if (error !== null) finish({ error });
      else if (!view.downgrade.enabled) finish({ error: new ErrNoInflightDowngrade() });
      else this.#propose({ enabled: false, targetVersion: "" }, finish);
    });
  }

  #propose({ enabled, targetVersion }: DowngradeInfo, done: DowngradeDone): void {
    const { nowMs, requests, timeoutMs } = this.#options;
    this.#proposed.push({ enabled, deadlineMs: nowMs() + timeoutMs, done });
    const message = encodeDowngradeInfoSetRequest({ enabled, ver: targetVersion });
    requests.proposeInternal(RequestField.DowngradeInfoSet, message);
  }

  /** Called when the start or end of a downgrade has been applied. */
  applied({ enabled }: DowngradeInfo): void {
    const completed = this.#proposed.filter((each) => each.enabled === enabled);
    this.#proposed = this.#proposed.filter((each) => each.enabled !== enabled);
    for (const { done } of completed) done(this.#versionResult());
  }

  tick(): void {
    const now = this.#options.nowMs();
    while (this.#proposed.length > 0 && this.#proposed[0]!.deadlineMs <= now)
      this.#proposed.shift()!.done({ error: new ErrTimeout() });
  }
}

/**
 * Parses a target such as "3.6" or "3.6.1"; the patch version does not matter. Returns undefined for any other format.
 */
function parseTarget(text: string): Version | undefined {
  return parseVersion(text) ?? parseVersion(`${text}.0`);
}
