/**
 * Orders changes so that the controllers of a running Kubernetes cluster do not work against them:
 *
 * - An owner precedes its dependents, because the garbage collector deletes an object whose owner is missing.
 * - Encrypted objects follow the others, because their owners are unknown.
 * - Namespaces come last. Until a namespace exists, no controller can create replacements for its missing objects.
 *
 * All other keys keep their order. Only the UIDs of owners are held in memory.
 */
import type { KeyValue } from "../../proto/index.js";
import { isEncrypted, metadataOf } from "../kubernetes/index.js";
import type { Change } from "./align-keys.js";
import { detached, Spool } from "./spool.js";

/** The `after` of a change that has to wait. */
interface Held extends KeyValue {
  readonly before: KeyValue | undefined;
  readonly uid: string;
  readonly ownerUids: readonly string[];
}

const changeOf = ({ before, uid: _uid, ownerUids: _ownerUids, ...after }: Held): Change => ({ before, after });

export async function* ownersFirst(changes: AsyncIterable<Change>): AsyncGenerator<Change, void, undefined> {
  const [dependents, encrypted, namespaces] = [new Spool<Held>(), new Spool<Held>(), new Spool<Held>()];
  const owners = new Set<string>();
  try {
    for await (const change of changes) {
      const { before, after } = change;
      if (after === undefined || (before !== undefined && Buffer.compare(before.value, after.value) === 0)) {
        yield change;
        continue;
      }
      const { kind, uid = "", ownerUids = [] } = metadataOf(after.value) ?? {};
      const hold = (spool: Spool<Held>): void =>
        spool.add({ ...detached(after), before: before && detached(before), uid, ownerUids });
      for (const owner of ownerUids) owners.add(owner);
      if (kind === "Namespace") hold(namespaces);
      else if (ownerUids.length > 0) hold(dependents);
      else if (isEncrypted(after.value)) hold(encrypted);
      else yield change;
    }
    const namespaceUids = Array.from(namespaces, ({ uid }) => uid);
    const last = { groups: [encrypted, namespaces], uids: namespaceUids };
    for (const held of byDepth(dependents, owners, last)) yield changeOf(held);
  } finally {
    for (const spool of [dependents, encrypted, namespaces]) spool.close();
  }
}

/**
 * Yields each dependent after its owners, with one pass for each level. The objects of `last` follow all dependents that
 * they do not own.
 */
function* byDepth(
  dependents: Iterable<Held>,
  owners: ReadonlySet<string>,
  last?: { readonly groups: readonly Iterable<Held>[]; readonly uids: readonly string[] },
): Generator<Held, void, undefined> {
  const pending = new Set(last?.uids);
  for (const { uid } of dependents) if (owners.has(uid)) pending.add(uid);
  const waiting = new Spool<Held>();
  let hasProgress = false;
  try {
    for (const held of dependents) {
      if (held.ownerUids.some((owner) => pending.has(owner))) waiting.add(held);
      else {
        hasProgress = true;
        yield held;
      }
    }
    if (hasProgress) return yield* byDepth(waiting, pending, last);
    // The remaining objects own each other.
    if (last === undefined) return yield* waiting;
    for (const group of last.groups) yield* group;
    yield* byDepth(waiting, pending);
  } finally {
    waiting.close();
  }
}
