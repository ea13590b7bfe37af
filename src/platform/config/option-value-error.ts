/** A value that an option cannot take; the message is what follows "invalid value … for flag -name: ". */
export class OptionValueError extends Error {
  override readonly name = "OptionValueError";
}
