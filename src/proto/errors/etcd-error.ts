/**
 * The class of all errors that a client can see. What is thrown reaches the client as gRPC code and text, unchanged:
 * clients match on the text.
 */
import { GrpcCode } from "./grpc-code.js";

/** An error with the gRPC code and message that a client gets. */
export class EtcdError extends Error {
  override readonly name: string = "EtcdError";
  readonly code: GrpcCode;

  constructor(code: GrpcCode, message: string) {
    super(message);
    this.code = code;
  }
}

/** What an error of any kind is to a client: what is not an EtcdError goes out as Unknown with its own text, as in etcd. */
export function toStatus(error: unknown): { code: GrpcCode; message: string } {
  if (error instanceof EtcdError) return { code: error.code, message: error.message };
  return { code: GrpcCode.Unknown, message: error instanceof Error ? error.message : String(error) };
}

/** A class of errors that are all alike: made without arguments. */
export interface EtcdErrorClass {
  new (): EtcdError;
  readonly code: GrpcCode;
  readonly message: string;
}

const classes = new Map<string, EtcdErrorClass>();

/** The error that was told of by code and text, as threads do: of its own class, where it has one. */
export function errorOf(code: GrpcCode, message: string): EtcdError {
  const known = classes.get(message);
  return known?.code === code ? new known() : new EtcdError(code, message);
}

/** Whether one of etcd's errors has this text, whatever code it came with. */
export function isErrorText(text: string): boolean {
  return classes.has(text);
}

/** Makes the class of one client-visible error. */
export function defineError(name: string, code: GrpcCode, message: string): EtcdErrorClass {
  const created = errorClass(name, code, message);
  classes.set(message, created);
  return created;
}

/**
 * The same of an error whose text is not known before. The stack is not taken: these errors are answers, not accidents,
 * and a flood of refused requests must not pay for stacks.
 */
export function errorClass(name: string, code: GrpcCode, message: string): EtcdErrorClass {
  return class extends EtcdError {
    static readonly code = code;
    static readonly message = message;
    override readonly name = name;

    constructor() {
      const limit = Error.stackTraceLimit;
      Error.stackTraceLimit = 0;
      super(code, message);
      Error.stackTraceLimit = limit;
    }
  };
}
