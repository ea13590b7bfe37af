/** Describes a revert with --namespace in Kubernetes' terms, and checks that its objects will stay. */
import type { KeyValue } from "../../../proto/index.js";
import type { Change } from "../../bulk/index.js";
import { CommandError, ExitCode, printable, printError, textOf } from "../../cli/index.js";
import { isEncrypted, isTerminating, metadataOf } from "../../kubernetes/index.js";
import type { Display } from "../display.js";
import type { Selection } from "./selection.js";

/** What a revert cannot undo, by the resource that it affects. */
const caveats: Readonly<Record<string, string>> = {
  persistentvolumeclaims: "Check each PersistentVolumeClaim: its volume may have been released or deleted.",
  "services/specs": "Check each Service: its addresses and node ports may have been allocated again.",
};
const encryptedCaveat = "Encrypted objects cannot be inspected. The API server needs the key that encrypted them.";
/** The garbage collector remembers for a while which owners it has seen deleted. */
const ownerCaveat = "Stop kube-controller-manager during the revert, or it may delete objects that have an owner.";
const kindWidth = 24;

export class NamespaceReport {
  readonly #selection: Selection;
  /** Null if the objects are not listed. */
  readonly #display: Display | null;
  readonly #caveats = new Set<string>();
  #writesObjects = false;
  #writesNamespace = false;

  constructor(selection: Selection, display: Display | null) {
    this.#selection = selection;
    this.#display = display;
  }

  /** Lists an object that the revert will write. */
  add({ before, after }: Change): void {
    const { key, value } = (after ?? before)!;
    const { resource, name } = this.#selection.placeOf(key)!;
    const action = after === undefined ? "delete" : before === undefined ? "create" : "change";
    const metadata = metadataOf(value);
    const kind = metadata?.kind ?? (isEncrypted(value) ? `${resource} (encrypted)` : resource);
    this.#display?.show({
      simple: () => `${printable(`${action}  ${kind.padEnd(kindWidth)}  ${name}`)}\n`,
      json: () => `${JSON.stringify({ action, kind, name, key: printable(textOf(key)) })}\n`,
    });
    if (after === undefined) return;
    if (this.#selection.namespaceKey.equals(key)) this.#writesNamespace = true;
    else this.#writesObjects = true;
    if (action === "create" && Object.hasOwn(caveats, resource)) this.#caveats.add(caveats[resource]!);
    if (this.#display !== null && metadata?.ownerUids.length) this.#caveats.add(ownerCaveat);
    if (isEncrypted(value)) this.#caveats.add(encryptedCaveat);
  }

  /** Throws CommandError unless the namespace will exist afterwards. `current` is its object in the cluster. */
  end(current: KeyValue | undefined): void {
    const isUsable = this.#writesNamespace || (current !== undefined && !isTerminating(current.value));
    if (this.#writesObjects && !isUsable)
      throw new CommandError(
        ExitCode.Error,
        `the namespace ${this.#selection.namespace} ${current === undefined ? "does not exist" : "is terminating"}, and ` +
          "this revert would not restore it. To undo its deletion, give --namespace without a revision or time.",
      );
    for (const caveat of [...this.#caveats].sort()) printError(`${caveat}\n`);
  }
}
