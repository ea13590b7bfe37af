/** Reads the fields of a call's JSON body, and rejects those of the wrong type. */
import { RequestError } from "./failure.js";

export class Fields {
  readonly #values: Readonly<Record<string, unknown>>;

  private constructor(values: unknown) {
    if (typeof values !== "object" || values === null) throw new RequestError("invalid", "Expected a JSON object.");
    this.#values = { ...values };
  }

  static parse(text: string): Fields {
    try {
      return new Fields(JSON.parse(text));
    } catch {
      throw new RequestError("invalid", "Expected a JSON object.");
    }
  }

  has(name: string): boolean {
    return this.#values[name] !== undefined;
  }

  object(name: string): Fields {
    return new Fields(this.#values[name]);
  }

  flag(name: string): boolean {
    return this.#values[name] === true;
  }

  string(name: string): string {
    const value = this.#values[name];
    if (typeof value !== "string") throw new RequestError("invalid", `The ${name} must be a string.`);
    return value;
  }

  nonEmpty(name: string): string {
    if (this.string(name) === "") throw new RequestError("invalid", `The ${name} must not be empty.`);
    return this.string(name);
  }

  choice<const Choice extends string>(name: string, choices: readonly Choice[]): Choice {
    const found = choices.find((choice) => choice === this.#values[name]);
    if (found === undefined) throw new RequestError("invalid", `The ${name} must be one of ${choices.join(", ")}.`);
    return found;
  }

  integer(name: string, min: number): number {
    const value = this.#values[name];
    if (typeof value !== "number" || !Number.isSafeInteger(value) || value < min)
      throw new RequestError("invalid", `"${name}" must be an integer of at least ${min}.`);
    return value;
  }

  leaseId(name: string): bigint {
    if (!/^[\da-f]{1,16}$/i.test(this.string(name)))
      throw new RequestError("invalid", "A lease ID has up to 16 hexadecimal digits.");
    return BigInt.asIntN(64, BigInt(`0x${this.string(name)}`));
  }

  optionalRevision(name: string): number | undefined {
    return this.has(name) ? this.integer(name, 1) : undefined;
  }
}
