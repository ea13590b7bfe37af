/**
 * The base class of all errors that clients can see. Code and message reach the client unchanged, because clients match
 * on the message.
 */
import { GrpcCode } from "./grpc-code.js";

/** An error with the gRPC code and message that the client receives. */
export class EtcdError extends Error {
  override readonly name: string = "EtcdError";
  readonly code: GrpcCode;

  constructor(code: GrpcCode, message: string) {
    super(message);
    this.code = code;
  }
}

/**
 * Converts any thrown value to a gRPC status. As in etcd, anything but an EtcdError becomes Unknown with its own
 * message.
 */
export function toStatus(error: unknown): { code: GrpcCode; message: string } {
  if (error instanceof EtcdError) return { code: error.code, message: error.message };
  return { code: GrpcCode.Unknown, message: error instanceof Error ? error.message : String(error) };
}

/** An error class with a fixed code and message, whose constructor takes no arguments. */
export interface EtcdErrorClass {
  new (): EtcdError;
  readonly code: GrpcCode;
  readonly message: string;
}

const classes = new Map<string, EtcdErrorClass>();

/**
 * Rebuilds an error from its code and message, as passed between threads. The result has the specific class, if there
 * is one.
 */
export function errorOf(code: GrpcCode, message: string): EtcdError {
  const known = classes.get(message);
  return known?.code === code ? new known() : new EtcdError(code, message);
}

/** Returns whether a defined error has this message, regardless of its code. */
export function isErrorText(text: string): boolean {
  return classes.has(text);
}

/** Defines the class of a client-visible error, and registers it for lookup by message. */
export function defineError(name: string, code: GrpcCode, message: string): EtcdErrorClass {
  const created = errorClass(name, code, message);
  classes.set(message, created);
  return created;
}

/**
 * Creates an error class without registering it, for messages that are only known at run time. Instances capture no
 * stack trace: these errors are ordinary responses, and a flood of rejected requests must stay cheap.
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
