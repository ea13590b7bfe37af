/** Reads sizes with the Usage.List RPC of etcd-ts. */
import type { EtcdClient } from "../../client/index.js";
import { usageRpc, type UsageChild } from "../../proto/index.js";
import { noUsage, type Batch, type Child, type Query, type Source } from "./source.js";

const childOf = ({ name, isGroup, usage = noUsage }: UsageChild): Child => ({
  name,
  isGroup,
  isEstimate: false,
  ...usage,
});

export class IndexSource implements Source {
  readonly name = "index";
  readonly isExhausted = false;
  readonly #client: EtcdClient;
  readonly #query: Query;

  constructor(client: EtcdClient, query: Query) {
    this.#client = client;
    this.#query = query;
  }

  async read(start: Uint8Array | null): Promise<Batch> {
    const { deadline, signal, ...fields } = this.#query;
    const request = { ...fields, start: start ?? undefined };
    const response = await this.#client.invoke(usageRpc.List, request, { deadline, signal });
    const { header, children, largest, ungrouped = noUsage, total = noUsage, next, isRestricted } = response;
    return {
      children: children.map(childOf),
      largest: largest.map(childOf),
      ungrouped,
      totalKeys: total.keys,
      totalBytes: total.bytes,
      revision: header?.revision ?? 0,
      isRestricted,
      next: next.length === 0 ? null : next,
    };
  }
}
