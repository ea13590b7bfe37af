/**
 * What an answer says of the very cluster that gave it: IDs, URLs and terms. For the comparison each becomes what it is
 * at the other as well, such as "the first member's ID" or the term after that in which it began.
 */
import type { JsonObject } from "../support/index.js";
import type { Outcome } from "./operation.js";
import { reduced } from "./reduced.js";

const termFields = new Set(["raft_term", "raftTerm"]);

export class OutcomeNormalizer {
  readonly #placeholders: readonly (readonly [text: string, name: string])[];
  readonly #term: number;

  /** `term`: that of its first leader. `names`: by the text that stands for each. */
  constructor(term: number, placeholders: readonly (readonly [text: string, name: string])[]) {
    this.#placeholders = placeholders;
    this.#term = term;
  }

  /** The outcome with names. */
  normalize(outcome: Outcome): Outcome {
    let text = JSON.stringify(outcome);
    for (const [own, name] of this.#placeholders) text = text.replaceAll(own, name);
    const named = JSON.parse(text, (field, value: unknown) =>
      termFields.has(field) ? Number(value) - this.#term : value,
    ) as Outcome;
    // What is listed in no order was put in that of the IDs.
    return { ...named, body: reducedAgain(named.body) };
  }
}

const reducedAgain = (body: Outcome["body"]): Outcome["body"] =>
  Array.isArray(body)
    ? body.map(reducedAgain)
    : body !== null && typeof body === "object"
      ? reduced(body as JsonObject)
      : body;
