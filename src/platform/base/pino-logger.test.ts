/** Tests of the log line format, which scripts and process managers parse. */
import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { temporaryDirOf } from "./temporary-dir.test-support.js";
import { createLogger, isLogLevel, LogOutputError, type LoggerOptions, type RootLogger } from "./pino-logger.js";

const write: LoggerOptions["write"] = (file, bytes) => writeSync(file, bytes);
const dir = temporaryDirOf({ after });

/** Runs `log` with a new file logger and returns the lines that were written. */
function logged(options: Partial<LoggerOptions>, log: (logger: RootLogger) => void): string[] {
  const file = join(dir, "log");
  rmSync(file, { force: true });
  log(createLogger({ level: "info", format: "json", outputs: [file], write, ...options }));
  return readFileSync(file, "utf8").split("\n").slice(0, -1);
}

describe("json", () => {
  test("writes one object per line: level, ts, caller, msg, then fields", () => {
    const [line] = logged({}, (logger) => logger.info("started", { "member-id": "ab", n: 1 }));
    assert.match(
      line!,
      /^\{"level":"info","ts":"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z","caller":"[\w-]+\/pino-logger\.test\.ts:\d+","msg":"started","member-id":"ab","n":1\}$/,
    );
  });

  test("timestamps are current and never decrease", () => {
    const lines = logged({}, (logger) => {
      for (let i = 0; i < 100; i++) logger.info("tick");
    });
    const times = lines.map((line) => (JSON.parse(line) as { ts: string }).ts);
    assert.deepEqual(times, [...times].sort());
    assert.ok(Math.abs(Date.parse(times[0]!) - Date.now()) < 600_000);
  });

  test("a named logger puts its name before the caller, nested names likewise", () => {
    const [line] = logged({}, (logger) => logger.named("raft").warn("election"));
    assert.match(line!, /^\{"level":"warn","ts":"[^"]+","logger":"raft","caller":"[^"]+","msg":"election"\}$/);
  });

  test("every level has etcd's name", () => {
    const lines = logged({ level: "debug" }, (logger) => {
      logger.debug("a");
      logger.info("b");
      logger.warn("c");
      logger.error("d");
      logger.fatal("e");
    });
    assert.deepEqual(
      lines.map((line) => (JSON.parse(line) as { level: string }).level),
      ["debug", "info", "warn", "error", "fatal"],
    );
  });

  test("prints bigints and errors readably, and escapes special characters", () => {
    const [line] = logged({}, (logger) => {
      logger.info("x", { id: 0xffff_ffff_ffff_ffffn, error: new Error('no "space"\n'), n: null });
    });
    const fields = JSON.parse(line!) as Record<string, unknown>;
    assert.deepEqual([fields["id"], fields["error"], fields["n"]], ["18446744073709551615", 'no "space"\n', null]);
  });
});

describe("levels", () => {
  const countLogged = (level: LoggerOptions["level"]): number =>
    logged({ level }, (logger) => {
      for (const each of ["debug", "info", "warn", "error", "fatal"] as const) logger[each]("x");
    }).length;

  test("write only lines of at least the configured severity", () => {
    assert.deepEqual(
      (["debug", "info", "warn", "error", "panic", "fatal"] as const).map(countLogged),
      [5, 4, 3, 2, 1, 1],
    );
  });

  test("may change at run time, for named loggers as well", () => {
    const lines = logged({}, (logger) => {
      const named = logger.named("raft");
      named.debug("a");
      logger.level = "debug";
      named.debug("b");
      logger.level = "error";
      named.warn("c");
    });
    assert.equal(lines.length, 1);
    assert.match(lines[0]!, /"msg":"b"/);
  });

  test("accept only etcd's names", () => {
    assert.ok(isLogLevel("panic"));
    for (const word of ["trace", "INFO", "", "toString"]) assert.ok(!isLogLevel(word), word);
  });
});

test("console format separates fields with tabs", () => {
  const lines = logged({ format: "console" }, (logger) => {
    logger.info("a");
    logger.named("raft").info("b", { n: 1, list: ["a,b", "c:d"], text: "two\nlines" });
  });
  assert.match(lines[0]!, /^[\dT:.-]+Z\tinfo\t[\w-]+\/pino-logger\.test\.ts:\d+\ta$/);
  assert.match(
    lines[1]!,
    /^[\dT:.-]+Z\tinfo\traft\t[\w-]+\/pino-logger\.test\.ts:\d+\tb\t\{"n": 1, "list": \["a,b", "c:d"\], "text": "two\\nlines"\}$/,
  );
});

describe("outputs", () => {
  test("every output receives every line, and files are appended to", () => {
    const outputs = ["one", "two"].map((name) => join(dir, name));
    for (let i = 0; i < 2; i++) createLogger({ level: "info", format: "json", outputs, write }).info("x");
    const [one, two] = outputs.map((file) => readFileSync(file, "utf8"));
    assert.equal(one, two);
    assert.equal(one!.split("\n").length, 3);
  });

  test("an output that cannot be opened fails with its path", () => {
    assert.throws(
      () => createLogger({ level: "info", format: "json", outputs: ["/nope/x"], write }),
      new LogOutputError('open sink "/nope/x": open /nope/x: no such file or directory'),
    );
  });

  test("/dev/null disables all other outputs", () => {
    assert.deepEqual(
      logged({ outputs: [join(dir, "log"), "/dev/null"] }, (logger) => {
        logger.info("x");
        writeFileSync(join(dir, "log"), "");
      }),
      [],
    );
  });

  test("sends one datagram per line to the journal, and queues lines while it is full", () => {
    const sent: string[] = [];
    let hasCapacity = true;
    const send: LoggerOptions["send"] = (_, datagram) => {
      if (hasCapacity) sent.push(Buffer.from(datagram).toString());
      return hasCapacity;
    };
    const logger = createLogger({ level: "info", format: "console", outputs: ["systemd/journal"], write, send });
    assert.deepEqual(sent, [""], "the first datagram only checks for a listener");
    hasCapacity = false;
    logger.info("first");
    hasCapacity = true;
    logger.error("second");
    assert.match(sent[1]!, /^PRIORITY=6\n[^]*\tfirst\n$/);
    assert.match(sent[2]!, /^PRIORITY=3\n[^]*\tsecond\n$/);
    assert.equal(sent.length, 3);
  });

  test("fails if the journal is not running", () => {
    const send = (): never => {
      throw new Error("No such file or directory");
    };
    assert.throws(
      () => createLogger({ level: "info", format: "json", outputs: ["systemd/journal"], write, send }),
      /^LogOutputError: can't find journal \(dial unixgram .*: No such file or directory\)$/,
    );
  });
});
