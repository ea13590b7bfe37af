/**
 * Normalizes the cluster-specific parts of a response so that two clusters can be compared. IDs and URLs become
 * placeholders, such as "ID 0" for the first member's ID, and terms become relative to the term in which the run
 * started.
 */
import type { JsonObject } from "../support/index.js";
import type { Outcome } from "./operation.js";
import { reduced } from "./reduced.js";

const termFields = new Set(["raft_term", "raftTerm"]);

export class OutcomeNormalizer {
  readonly #placeholders: readonly (readonly [text: string, name: string])[];
  readonly #term: number;

  /**
   * `term` is the term of the cluster's initial leader. `placeholders` pairs each cluster-specific string with its
   * replacement.
   */
  constructor(term: number, placeholders: readonly (readonly [text: string, name: string])[]) {
    this.#placeholders = placeholders;
    this.#term = term;
  }

  /** Returns the outcome with placeholders and relative terms. */
  normalize(outcome: Outcome): Outcome {
    let text = JSON.stringify(outcome);
    for (const [own, name] of this.#placeholders) text = text.replaceAll(own, name);
    const named = JSON.parse(text, (field, value: unknown) =>
      termFields.has(field) ? Number(value) - this.#term : value,
    ) as Outcome;
    // Unordered lists were sorted by the real IDs, so sort them again by the placeholders.
    return { ...named, body: reducedAgain(named.body) };
  }
}

const reducedAgain = (body: Outcome["body"]): Outcome["body"] =>
  Array.isArray(body)
    ? body.map(reducedAgain)
    : body !== null && typeof body === "object"
      ? reduced(body as JsonObject)
      : body;
