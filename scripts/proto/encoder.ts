/** Generates the functions that compute a message's size and encode it. */
import { sizeVarint } from "../../src/proto/wire.js";
import { nameOf, plan, wireTypeOf, type FieldPlan, type MessageType } from "./plan.js";

function tagOf(field: FieldPlan): number {
  return field.number * 8 + (field.packed ? 2 : wireTypeOf[field.type]);
}

function sizeValue(field: FieldPlan, value: string): string {
  switch (field.type) {
    case "message":
      return `wire.sizeDelimited(size${nameOf(field.referencedType!)}(${value}))`;
    case "bytes":
      return `wire.sizeDelimited(${value}.length)`;
    case "string":
      return `wire.sizeString(${value})`;
    case "bool":
      return "1";
    case "int64":
    case "uint64":
      return `wire.sizeVarint64(${value})`;
    default:
      return `wire.sizeVarint(${value})`;
  }
}

function writeValue(field: FieldPlan, value: string): string {
  switch (field.type) {
    case "message": {
      const name = nameOf(field.referencedType!);
      return `at = wire.writeVarint(size${name}(${value}), bytes, at); at = write${name}(${value}, bytes, at);`;
    }
    case "bytes":
      return `at = wire.writeBytes(${value}, bytes, at);`;
    case "string":
      return `at = wire.writeString(${value}, bytes, at);`;
    case "bool":
      return `bytes[at++] = ${value} ? 1 : 0;`;
    case "int64":
    case "uint64":
      return `at = wire.writeVarint64(${value}, bytes, at);`;
    default:
      return `at = wire.writeVarint(${value}, bytes, at);`;
  }
}

function writeTag(tag: number): string {
  return tag < 0x80 ? `bytes[at++] = ${tag};` : `at = wire.writeVarint(${tag}, bytes, at);`;
}

/** Returns the condition under which a field outside a oneof is encoded. */
function writeCondition(field: FieldPlan): string {
  const value = `m.${field.property}`;
  if (field.presence || field.type === "message") return `${value} !== undefined`;
  switch (field.type) {
    case "bytes":
    case "string":
      return `${value} !== undefined && ${value}.length > 0`;
    case "bool":
      return value;
    case "int64":
    case "uint64":
      return `${value} !== undefined && ${value} !== 0n`;
    default:
      return `${value} !== undefined && ${value} !== 0`;
  }
}

/** Returns the statements that size or write all values of one field. `forValue` generates those for a single value. */
function eachValue(field: FieldPlan, forValue: (value: string) => string): string {
  if (field.oneof !== undefined) {
    const oneofAccess = `m.${field.oneof}`;
    return `if (${oneofAccess}?.case === "${field.property}") { ${forValue(`${oneofAccess}.value`)} }`;
  }
  if (field.repeated)
    return `if (m.${field.property}) for (const value of m.${field.property}) { ${forValue("value")} }`;
  return `if (${writeCondition(field)}) { ${forValue(`m.${field.property}`)} }`;
}

function sizeStatement(field: FieldPlan): string {
  const tagBytes = sizeVarint(tagOf(field));
  if (!field.packed) return eachValue(field, (value) => `size += ${tagBytes} + ${sizeValue(field, value)};`);
  const list = `m.${field.property}`;
  return (
    `if (${list} && ${list}.length > 0) { let packed = 0; for (const value of ${list})` +
    ` packed += ${sizeValue(field, "value")}; size += ${tagBytes} + wire.sizeDelimited(packed); }`
  );
}

function writeStatement(field: FieldPlan): string {
  if (!field.packed) return eachValue(field, (value) => `${writeTag(tagOf(field))} ${writeValue(field, value)}`);
  const list = `m.${field.property}`;
  return (
    `if (${list} && ${list}.length > 0) { ${writeTag(tagOf(field))} let packed = 0; for (const value of ${list})` +
    ` packed += ${sizeValue(field, "value")}; at = wire.writeVarint(packed, bytes, at);` +
    ` for (const value of ${list}) { ${writeValue(field, "value")} } }`
  );
}

/**
 * Generates a message's size, write and encode functions. As in Go, fields are written in field number order, with
 * oneof fields last.
 */
export function encodeFunctions(type: MessageType): string {
  const name = nameOf(type);
  const fields = plan(type).toSorted((a, b) => Number(a.oneof !== undefined) - Number(b.oneof !== undefined));
  const encode =
    `export function encode${name}(m: ${name}Init): Uint8Array {` +
    ` const bytes = new Uint8Array(size${name}(m)); write${name}(m, bytes, 0); return bytes; }\n`;
  if (fields.length === 0) {
    return (
      `export function size${name}(_: ${name}Init): number { return 0; }\n` +
      `export function write${name}(_: ${name}Init, _bytes: Uint8Array, at: number): number { return at; }\n${encode}`
    );
  }
  return (
    `export function size${name}(m: ${name}Init): number { let size = 0;\n` +
    `${fields.map(sizeStatement).join("\n")}\nreturn size; }\n` +
    `export function write${name}(m: ${name}Init, bytes: Uint8Array, at: number): number {\n` +
    `${fields.map(writeStatement).join("\n")}\nreturn at; }\n${encode}`
  );
}
