/**
 * Descriptors of messages and their fields, for code that works on any message (the JSON gateway, validation). The
 * tables are generated into gen/. They refer to each other through thunks, because message types can be cyclic.
 */

/** A field's protobuf type. The `…Number` types are 64-bit fields that are decoded as `number` instead of `bigint`. */
export type FieldType =
  | "int32"
  | "uint32"
  | "int64"
  | "uint64"
  | "int64Number"
  | "uint64Number"
  | "bool"
  | "string"
  | "bytes"
  | "enum"
  | "message";

/** The names of an enum's values. A message may also contain numbers that have no name. */
export interface EnumDescriptor {
  readonly name: string;
  readonly byName: ReadonlyMap<string, number>;
  readonly byNumber: ReadonlyMap<number, string>;
}

export interface FieldDescriptor {
  readonly number: number;
  /** The name in the .proto file, such as `range_end`. */
  readonly name: string;
  /** The lowerCamelCase name, such as `rangeEnd`. It is also the property name in the generated interfaces. */
  readonly jsonName: string;
  readonly type: FieldType;
  readonly repeated: boolean;
  /** If the field is part of a oneof, the property that holds the oneof in the generated interfaces. */
  readonly oneof: string | undefined;
  /** True for a proto2 scalar, for which absent differs from zero. */
  readonly presence: boolean;
  readonly message: MessageDescriptor | undefined;
  readonly enum: EnumDescriptor | undefined;
}

export interface MessageDescriptor {
  /** The fully qualified name, such as `etcdserverpb.PutRequest`. */
  readonly name: string;
  /** Sorted by field number. */
  readonly fields: readonly FieldDescriptor[];
  readonly byNumber: ReadonlyMap<number, FieldDescriptor>;
  /** Indexed by both `name` and `jsonName`. */
  readonly byName: ReadonlyMap<string, FieldDescriptor>;
}

/** An RPC method. The generated method table is in the order of the .proto files. */
export interface MethodDescriptor {
  /** The full gRPC path, such as "/etcdserverpb.KV/Put". */
  readonly path: string;
  readonly service: string;
  readonly name: string;
  readonly clientStreams: boolean;
  readonly serverStreams: boolean;
  readonly request: MessageDescriptor;
  readonly response: MessageDescriptor;
}

/** An RPC method as a client calls it: an entry of a generated table, such as `kvRpc.Put`. */
export interface Method<Request, Response> {
  readonly path: string;
  readonly encode: (request: Request) => Uint8Array;
  readonly decode: (bytes: Uint8Array) => Response;
  /** Whether every request is safe to send again: the .proto file declares the method free of side effects. */
  readonly isRepeatable: boolean;
}

/** A field in the generated tables: its number, name and type, and any non-default attributes. */
type FieldRow = readonly [
  number: number,
  name: string,
  type: FieldType,
  more?: {
    readonly repeated?: true;
    readonly presence?: true;
    readonly oneof?: string;
    readonly of?: () => MessageDescriptor | EnumDescriptor;
  },
];

/** Converts a field name by protobuf's rule for JSON names: "range_end" becomes "rangeEnd". */
export function lowerCamelCase(name: string): string {
  return name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()).replaceAll("_", "");
}

/** Creates a message descriptor. Its tables are built on first use, because startup needs few of them. */
export function describeMessage(name: string, rows: () => readonly FieldRow[]): MessageDescriptor {
  return new Message(name, rows);
}

/** Creates an enum descriptor from its table of values. */
export function describeEnum(name: string, values: Readonly<Record<string, number>>): EnumDescriptor {
  const entries = Object.entries(values);
  return { name, byName: new Map(entries), byNumber: new Map(entries.map(([key, value]) => [value, key])) };
}

type MessageTables = Omit<MessageDescriptor, "name">;

function makeTables(rows: readonly FieldRow[]): MessageTables {
  const fields = rows.map((row) => new Field(row));
  const byName = new Map<string, FieldDescriptor>();
  for (const field of fields) byName.set(field.jsonName, field).set(field.name, field);
  return { fields, byNumber: new Map(fields.map((field) => [field.number, field])), byName };
}

class Message implements MessageDescriptor {
  readonly name: string;
  readonly #rows: () => readonly FieldRow[];
  #cachedTables: MessageTables | undefined;

  constructor(name: string, rows: () => readonly FieldRow[]) {
    this.name = name;
    this.#rows = rows;
  }

  #tables(): MessageTables {
    return (this.#cachedTables ??= makeTables(this.#rows()));
  }

  get fields(): readonly FieldDescriptor[] {
    return this.#tables().fields;
  }

  get byNumber(): ReadonlyMap<number, FieldDescriptor> {
    return this.#tables().byNumber;
  }

  get byName(): ReadonlyMap<string, FieldDescriptor> {
    return this.#tables().byName;
  }
}

class Field implements FieldDescriptor {
  readonly number: number;
  readonly name: string;
  readonly jsonName: string;
  readonly type: FieldType;
  readonly repeated: boolean;
  readonly oneof: string | undefined;
  readonly presence: boolean;
  readonly #of: (() => MessageDescriptor | EnumDescriptor) | undefined;

  constructor([number, name, type, more]: FieldRow) {
    this.number = number;
    this.name = name;
    this.jsonName = lowerCamelCase(name);
    this.type = type;
    this.repeated = more?.repeated ?? false;
    this.oneof = more?.oneof;
    this.presence = more?.presence ?? false;
    this.#of = more?.of;
  }

  get message(): MessageDescriptor | undefined {
    return this.type === "message" ? (this.#of?.() as MessageDescriptor) : undefined;
  }

  get enum(): EnumDescriptor | undefined {
    return this.type === "enum" ? (this.#of?.() as EnumDescriptor) : undefined;
  }
}
