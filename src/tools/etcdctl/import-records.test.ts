/** Tests the parsing of import input, from raw bytes to key-value pairs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { RecordReader, type Encoding } from "./import-records.js";
import { jsonValues } from "./json-values.js";
import { Spool } from "../bulk/index.js";

const b64 = (text: string): string => Buffer.from(text).toString("base64");

/** Reads the input both whole and byte by byte, which must give the same pairs. */
async function read(input: string | Buffer, encoding: Encoding = "auto"): Promise<string[][]> {
  const pairsOf = async (chunks: readonly Buffer[]): Promise<string[][]> => {
    const reader = new RecordReader(encoding);
    const pairs: string[][] = [];
    for await (const json of jsonValues(chunks))
      for (const { key, value } of reader.pairsOf(json)) pairs.push([key.toString(), value.toString()]);
    return pairs;
  };
  const bytes = Buffer.from(input);
  const whole = await pairsOf([bytes]);
  assert.deepEqual(await pairsOf(Array.from(bytes, (byte) => Buffer.of(byte))), whole);
  return whole;
}

const pairs = [
  ['/é/"}\\', "📦\r\n"],
  ["/empty", ""],
] as const;
const records = pairs.map(([key, value]) => ({
  key: b64(key),
  version: 1,
  ...(value !== "" && { value: b64(value) }),
}));
const lines = (values: readonly object[]): string => values.map((value) => `${JSON.stringify(value)}\n`).join("");

const formats = {
  export: lines(records),
  "export through jq": records.map((record) => JSON.stringify(record, null, 2)).join("\n"),
  "export through jq -s": JSON.stringify(records),
  "get -w json": lines([{ header: { revision: 5 }, kvs: records, count: 2 }]),
  "consul kv export": JSON.stringify(
    pairs.map(([key, value]) => ({ key, flags: 0, value: b64(value) })),
    null,
    "\t",
  ),
  "bare base64": lines(pairs.map(([key, value]) => ({ key: b64(key), value: b64(value) }))),
};

const utf16 = (text: string): Buffer => Buffer.from(text, "utf16le");
const savedForms: Readonly<Record<string, (text: string) => string | Buffer>> = {
  plain: (text) => text,
  BOM: (text) => `\ufeff${text}`,
  "CRLF and blank lines": (text) => `\r\n${text.replaceAll("\n", "\r\n \r\n")}`,
  "UTF-16LE": (text) => utf16(`\ufeff${text}`),
  "UTF-16BE": (text) => utf16(`\ufeff${text}`).swap16(),
  "UTF-16 without BOM": utf16,
  gzip: (text) => gzipSync(text),
  "gzipped UTF-16": (text) => gzipSync(utf16(`\ufeff${text}`)),
};

for (const [format, text] of Object.entries(formats)) {
  test(`reads ${format}, however the file was saved`, async () => {
    for (const [form, save] of Object.entries(savedForms)) assert.deepEqual(await read(save(text)), pairs, form);
  });
}

test("plain text is rejected unless --encoding=text is given, even if it is valid base64", async () => {
  for (const [key, value] of [
    ["config/db", "postgres://db:5432"],
    ["name", "test"],
    ["/app/web", ""],
    [b64("enabled"), "true"],
    [b64("port"), "8080"],
  ] as const) {
    const input = lines([{ key, value, version: 1 }]);
    await assert.rejects(read(input), /line 1: .*--encoding=text/);
    assert.deepEqual(await read(input, "text"), [[key, value]]);
  }
});

test("binary data is accepted with etcd's metadata or with --encoding=base64", async () => {
  const record = { key: b64("\0"), value: b64("\x01") };
  assert.deepEqual(await read(lines([{ ...record, mod_revision: 2 }])), [["\0", "\x01"]]);
  assert.deepEqual(await read(lines([record]), "base64"), [["\0", "\x01"]]);
});

test("--encoding=text is rejected for the output of export", async () => {
  await assert.rejects(
    read(lines([{ key: b64("a"), mod_revision: 2 }]), "text"),
    /does not apply to the output of export/,
  );
});

test("input without values, or from a limited get, needs --allow-partial", () => {
  const warningsOf = (value: unknown, allowsPartial: boolean): string => {
    const reader = new RecordReader("auto", allowsPartial);
    reader.pairsOf({ value, line: 1 });
    reader.end();
    return reader.warnings.join();
  };
  const keyOnly = { key: b64("a"), mod_revision: 2 };
  const limited = { header: {}, kvs: [{ ...keyOnly, value: b64("b") }], more: true };
  for (const [value, message] of [
    [keyOnly, /no record has a value/],
    [limited, /incomplete result of get/],
  ] as const) {
    assert.throws(() => warningsOf(value, false), message);
    assert.match(warningsOf(value, true), message);
  }
  assert.equal(warningsOf({ ...keyOnly, export_start: true, export_count: 1 }, false), "");
});

test("malformed input is rejected with its line number", async () => {
  const good = formats.export;
  const cases: readonly (readonly [string | Buffer, RegExp])[] = [
    [`${good}{"key":"L2Ev`, /line 3: the record is incomplete/],
    [`{"key":"L2Ev\n${good}`, /line 1: the record is incomplete/],
    [`${good}\n{"key":"YQ==",}`, /line 4: the record is not valid JSON/],
    [`${good}a=b`, /line 3: expected a JSON object/],
    [`[${good}`, /ends inside an array/],
    ['{"key":"YQ==","val":"YQ=="}', /unknown field "val"/],
    ['{"key":"YQ==","value":8080}', /"value" must be a string/],
    ['{"value":"YQ=="}', /"key" must be a non-empty string/],
    ['{"key":"YQ==","version":1,"value":"edited by hand"}', /"value" is not base64/],
    ['{"key":"YQ==","mod_revision":2,"value":"edited by hand"}', /"value" is not base64; encode it/],
    [`${good}{"export_failed":true}`, /line 3: the export that wrote this input failed/],
    ['{"key":"a","flags":0,"value":"plain"}', /"value" is not base64/],
    ['{"key":"\\ud800","flags":0}', /"key" is not valid Unicode/],
    ['{"header":{},"kvs":[{"key":"YQ==","version":1}],"count":1}', /--keys-only/],
    ['{"header":{},"count":3}', /a count, but no keys/],
    ['{"header":{},"deleted":3}', /not the output of get/],
    [Buffer.from('{"key":"caf\xe9","flags":0}', "latin1"), /not valid UTF-8/],
    [gzipSync(good).subarray(0, -6), /gzip data is corrupt/],
  ];
  for (const [input, message] of cases) await assert.rejects(read(input), message);
});

test("accepts concatenated gzip streams and zero padding, but no data after the padding", async () => {
  const stream = gzipSync(formats.export);
  assert.deepEqual(await read(Buffer.concat([stream, stream, Buffer.alloc(512)])), [...pairs, ...pairs]);
  for (const paddingBytes of [1, 512, 200_000]) {
    const parts = [gzipSync(formats.export.repeat(1000)), Buffer.alloc(paddingBytes), stream];
    for (const chunks of [parts, [Buffer.concat(parts)]]) {
      await assert.rejects(async () => {
        for await (const _ of jsonValues(chunks));
      }, /more data after the end of the gzip stream/);
    }
  }
});

test("warns about Consul flags and incomplete results", () => {
  const reader = new RecordReader("auto");
  const partial = { header: {}, kvs: [{ key: "YQ==", value: "YQ==", lease: 7 }], more: true };
  for (const value of [partial, { key: "a", flags: 42, value: "" }]) reader.pairsOf({ value, line: 1 });
  assert.match(reader.warnings.join("\n"), /Consul flags.*\n.*incomplete/);
});

test("the spool returns pairs in order after spilling them to a file", () => {
  const spool = new Spool(1000);
  const added = Array.from({ length: 21 }, (_, i) => ({ key: Buffer.of(i), value: Buffer.alloc(i, i) }));
  for (const pair of added) spool.add(pair);
  const blocks = [...spool.blocks()];
  spool.close();
  assert.ok(blocks.length > 2);
  assert.deepEqual(blocks.flat(), added);
});
