/** An option's value is invalid. The message is what follows "invalid value … for flag -name: ". */
export class OptionValueError extends Error {
  override readonly name = "OptionValueError";
}
