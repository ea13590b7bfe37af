/** Builds and commits a transaction. */
import {
  CompareResult,
  comparison,
  createdAt,
  deleteOp,
  kvRpc,
  modifiedAt,
  putOp,
  rangeOp,
  rangesOf,
  type CompareInit,
  type Operand,
  type RequestOpInit,
} from "../../proto/index.js";
import type { CallOptions, KeyRange } from "./api/common.js";
import type { Fence } from "./api/coordination.js";
import type {
  CommitResult,
  Condition,
  Entry,
  KeyInfo,
  Keyspace,
  ListOptions,
  PutOptions,
  Transaction,
} from "./api/keyspace.js";
import { checkCallOptions, checkId, checkInteger, checkNames } from "./arguments.js";
import { keyToBytes } from "./keys.js";
import { sortingOf, sortNames } from "./listing.js";
import { revisionOf, type Rpc } from "./rpc.js";
import { rangeNames, StoredKey, type Scope } from "./scope.js";

interface Branch {
  readonly operations: RequestOpInit[];
  /** How to decode each range operation. */
  readonly reads: { readonly kind: "get" | "list"; readonly scope: Scope<unknown> }[];
}

/** What the builders of one transaction have collected. There is a builder for each keyspace that it spans. */
export class Draft {
  readonly rpc: Rpc;
  /** Returns the scope of a keyspace. Throws if it belongs to another client. */
  readonly scopeOf: <U>(keyspace: Keyspace<U>) => Scope<U>;
  readonly compares: CompareInit[] = [];
  readonly success: Branch = { operations: [], reads: [] };
  readonly failure: Branch = { operations: [], reads: [] };
  branch = this.success;

  constructor(rpc: Rpc, scopeOf: Draft["scopeOf"]) {
    this.rpc = rpc;
    this.scopeOf = scopeOf;
  }
}

const results = {
  "=": CompareResult.EQUAL,
  "!=": CompareResult.NOT_EQUAL,
  "<": CompareResult.LESS,
  ">": CompareResult.GREATER,
} as const;
const numericNames = ["createRevision", "modRevision", "version"] as const;
const optionalNames = ["compare", "lease"];
const conditionNames = ["key", "compare", "exists", "value", "lease", ...numericNames];

export class TransactionBuilder<T, Read> implements Transaction<T, Read> {
  readonly #draft: Draft;
  readonly #scope: Scope<T>;

  constructor(draft: Draft, scope: Scope<T>) {
    this.#draft = draft;
    this.#scope = scope;
  }

  check(...conditions: readonly (KeyInfo | Fence | Condition<T>)[]): this {
    for (const condition of conditions) this.#draft.compares.push(...this.#comparesOf(condition));
    return this;
  }

  put(key: string, value: T, options: PutOptions = {}): this {
    checkNames("put", options, ["lease"]);
    return this.#add(putOp(this.#scope.putRequest(key, value, options)));
  }

  delete(key: string): this {
    return this.#add(deleteOp({ key: this.#scope.key(key) }));
  }

  deleteAll(range: KeyRange): this {
    return this.#add(deleteOp(this.#scope.explicitRange(range)));
  }

  get(key: string): Transaction<T, Read | T> {
    this.#add(rangeOp({ key: this.#scope.key(key) }));
    this.#draft.branch.reads.push({ kind: "get", scope: this.#scope });
    return new TransactionBuilder(this.#draft, this.#scope);
  }

  list(options: ListOptions = {}): Transaction<T, Read | T> {
    checkNames("list", options, [...rangeNames, ...sortNames, "limit"]);
    const limit = checkInteger("limit", options.limit, 1);
    this.#add(rangeOp({ ...this.#scope.range(options), ...sortingOf(options), limit }));
    this.#draft.branch.reads.push({ kind: "list", scope: this.#scope });
    return new TransactionBuilder(this.#draft, this.#scope);
  }

  otherwise(): this {
    this.#draft.branch = this.#draft.failure;
    return this;
  }

  in<U>(keyspace: Keyspace<U>): Transaction<U, Read> {
    return new TransactionBuilder(this.#draft, this.#draft.scopeOf(keyspace));
  }

  async commit(options?: CallOptions): Promise<CommitResult<Read>> {
    checkCallOptions(options);
    const { rpc, compares, success, failure } = this.#draft;
    const operations = [...success.operations, ...failure.operations];
    const request = { compare: compares, success: success.operations, failure: failure.operations };
    if (operations.length === 0) {
      if (compares.length === 0) throw new TypeError("the transaction has no conditions and no operations");
      // etcd evaluates a transaction without operations on the member's own state, which may be stale.
      request.success = [rangeOp({ key: compares[0]!.key, countOnly: true })];
    }
    const isWrite = operations.some((operation) => operation.request?.case !== "requestRange");
    const response = await rpc.call(kvRpc.Txn, request, options, isWrite ? "write" : "repeatable");
    const ranges = rangesOf(response);
    const reads = (response.succeeded ? success : failure).reads.map(({ kind, scope }, i) => ({
      kind,
      // `get` and `list` have added the type of each scope to `Read`.
      scope: scope as Scope<Read>,
      kvs: ranges[i]?.kvs ?? [],
    }));
    let entries: (Entry<Read> | undefined)[] | undefined;
    let lists: Entry<Read>[][] | undefined;
    const ofKind = (kind: "get" | "list"): typeof reads => reads.filter((read) => read.kind === kind);
    return {
      ok: response.succeeded,
      revision: revisionOf(response),
      // Decoded on demand, so that a DecodeError cannot hide that the transaction was applied.
      get entries() {
        return (entries ??= ofKind("get").map(({ scope, kvs }) => kvs[0] && scope.entry(kvs[0])));
      },
      get lists() {
        return (lists ??= ofKind("list").map(({ scope, kvs }) =>
          kvs.flatMap((found) => scope.rangeEntry(found) ?? []),
        ));
      },
    };
  }

  #add(operation: RequestOpInit): this {
    this.#draft.branch.operations.push(operation);
    return this;
  }

  #comparesOf(condition: KeyInfo | Fence | Condition<T>): CompareInit[] {
    if (typeof condition !== "object" || condition === null)
      throw new TypeError("a condition must be an object; to require that a key is absent, use { key, exists: false }");
    if (condition instanceof StoredKey) return [modifiedAt(StoredKey.bytesOf(condition), condition.modRevision)];
    if ("fence" in condition)
      return [createdAt(keyToBytes(condition.key), checkInteger("fence", condition.fence ?? 0, 1))];
    // A copy of an entry is an ordinary condition.
    return this.#propertyCompares(condition as Condition<T>);
  }

  #propertyCompares(condition: Condition<T>): CompareInit[] {
    checkNames("condition", condition, conditionNames);
    const { exists, value, lease, compare: operator = "=" } = condition;
    if (!Object.hasOwn(results, operator)) throw new TypeError(`unknown comparison ${JSON.stringify(operator)}`);
    // Ignoring it would drop a guard. An entry's lease is undefined if it has none.
    const unset = Object.entries(condition).find(
      ([name, given]) => given === undefined && !optionalNames.includes(name),
    );
    if (unset !== undefined) throw new TypeError(`the condition's ${unset[0]} is undefined`);
    if (exists !== undefined && typeof exists !== "boolean") throw new TypeError("exists must be a boolean");
    const key = this.#scope.key(condition.key);
    const operands = numericNames.flatMap((name): Operand[] => {
      const given = checkInteger(name, condition[name], 0);
      return given === undefined ? [] : [{ case: name, value: given }];
    });
    if (value !== undefined) operands.push({ case: "value", value: this.#scope.encode(value) });
    if (lease !== undefined) operands.push({ case: "lease", value: checkId("the lease", lease) });
    const compares = operands.map((operand) => comparison(key, operand, results[operator]));
    if (exists !== undefined) compares.push({ ...createdAt(key, 0), result: results[exists ? "!=" : "="] });
    if (compares.length === 0) throw new TypeError(`the condition on ${JSON.stringify(condition.key)} checks nothing`);
    return compares;
  }
}
