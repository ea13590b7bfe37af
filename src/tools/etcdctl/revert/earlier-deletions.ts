/**
 * Lists the objects that were deleted before their namespace, as `kubectl delete -f` and `helm uninstall` do. Nothing in
 * the store shows whether such a deletion was part of the accident, so the user decides.
 */
import type { KeyValue } from "../../../proto/index.js";
import { printable, printError } from "../../cli/index.js";
import { isTerminating, metadataOf } from "../../kubernetes/index.js";
import { suggestion } from "./listing.js";
import type { Run } from "./run.js";

const shownMax = 50;

export class EarlierDeletions {
  readonly #run: Run;
  /** The last deletions, in revision order. */
  readonly #shown: { readonly revision: number; readonly name: string }[] = [];
  #firstRevision = Infinity;
  count = 0;

  constructor(run: Run) {
    this.#run = run;
  }

  /** Adds an object whose deletion began at `revision`, unless it exists again, or its lease or owner accounts for it. */
  async add({ key, value, lease }: KeyValue, revision: number): Promise<void> {
    const { cluster, selection } = this.#run;
    const metadata = metadataOf(value);
    if (lease !== 0n || metadata?.ownerUids.length) return;
    const [current] = (await cluster.reader.get({ key })).kvs;
    if (current !== undefined && !isTerminating(current.value)) return;
    const { resource, name } = selection.placeOf(key)!;
    this.count++;
    this.#firstRevision = Math.min(this.#firstRevision, revision);
    this.#shown.push({ revision, name: printable(`${metadata?.kind ?? resource} ${name}`) });
    if (this.#shown.sort((a, b) => a.revision - b.revision).length > shownMax) this.#shown.shift();
  }

  /** Prints the list, and the command that undoes the deletions up to that of the namespace, at revision `until`. */
  print(until: number): void {
    if (this.count === 0) return;
    const { invocation, selection } = this.#run;
    const kept = (["allow-other-cluster", "cancel-deletion"] as const).filter((name) => invocation.flags[name]);
    const flags = [`deleted-since=${this.#firstRevision}`, `deleted-until=${until}`, ...kept];
    printError(
      "Warning: these objects were deleted before the namespace, so this command does not bring them back:\n" +
        (this.count > shownMax ? `  ${this.count - shownMax} earlier ones, which the preview below lists\n` : "") +
        this.#shown.map(({ revision, name }) => `  revision ${revision}: ${name}\n`).join("") +
        "Preview their return with this command, and then add --apply. To leave out the first ones, raise --deleted-since.\n" +
        suggestion(this.#run, selection.prefix, ...flags.map((flag) => `--${flag}`)),
    );
  }
}
