/** Estimates how many of the existing leases each client was granted by this member, from a weighted sample of grants. */
import { Ranking, type Source } from "./ranking.js";
import { noSubject } from "./subjects.js";

const grantsMax = 2048;

export class LeaseOwners {
  readonly #exists: (id: bigint) => boolean;
  readonly #grants = new Map<bigint, { readonly source: Source; weight: number }>();

  constructor(exists: (id: bigint) => boolean) {
    this.#exists = exists;
  }

  granted(id: bigint, source: Source, weight: number): void {
    if (this.#grants.size >= grantsMax) this.#thin();
    this.#grants.set(id, { source, weight });
  }

  ranking(): Ranking {
    const ranking = new Ranking();
    for (const [id, { source, weight }] of this.#grants) if (this.#exists(id)) ranking.add(source, noSubject, weight);
    return ranking;
  }

  /** Frees about half of the table or more. A light grant that is kept stands for those that are dropped. */
  #thin(): void {
    let total = 0;
    for (const [id, { weight }] of this.#grants) {
      if (this.#exists(id)) total += weight;
      else this.#grants.delete(id);
    }
    const weightMin = total / (grantsMax / 2);
    for (const [id, grant] of this.#grants) {
      if (Math.random() * weightMin > grant.weight) this.#grants.delete(id);
      else grant.weight = Math.max(grant.weight, weightMin);
    }
  }
}
