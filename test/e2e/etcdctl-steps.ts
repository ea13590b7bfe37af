/**
 * Lists etcdctl commands that exit on their own, grouped by topic, and masks the parts of their output that may differ.
 */
import type { PairMember } from "./pair.js";

/** One command and its standard input. */
export interface Step {
  readonly args: readonly string[];
  readonly stdin?: string;
}

/** Splits a command line at spaces. ␣ stands for a space within an argument, and ∅ for an empty argument. */
export const words = (line: string, stdin?: string): Step => ({
  args: line.split(" ").map((word) => word.replaceAll("␣", " ").replaceAll("∅", "")),
  ...(stdin === undefined ? {} : { stdin }),
});

const txn = `mod("foo") > "0"
value("foo") = "bar"

get foo
put new value␣of␣new
del gone

get never

`.replaceAll("␣", "_");

const failingTxn = `create("foo") = "0"

put never x

get foo
get --prefix k
txn_is_no_op
`;

const formats = ["simple", "json", "fields", "table", "protobuf"] as const;

/**
 * Extracts the example commands from a guide. Omits those that run until they are stopped, prompt for passwords, need a
 * shell, generate IDs, or contact other servers.
 */
export const examplesOf = (guide: string): Step[] =>
  [...guide.matchAll(/^\.\/etcdctl (.+)$/gm)]
    .map(([, line = ""]) => line.replace(/ #.*/, ""))
    .filter((line) => !/[<|$\\]|--cluster|--endpoints|member add|lease (grant|list)|user (add|passwd)/.test(line))
    .filter((line) => !/\b(watch|lock|elect|keep-alive|snapshot|make-mirror|check)\b/.test(line))
    .map((line) => line.match(/("[^"]*"|'[^']*'|[^\s"'])+/g) ?? [])
    .map((args) => ({ args: args.map((word) => word.replace(/["']/g, "")) }));

const inFormats = (line: string): Step[] => formats.map((format) => words(`${line} -w ${format}`));

export const sections: Readonly<Record<string, readonly Step[]>> = {
  "put and get": [
    words("put foo bar"),
    words("get foo"),
    ...inFormats("get foo"),
    words("get foo --hex"),
    words("get foo --print-value-only"),
    words("get foo --command-timeout=1200h"),
    words("auth status --command-timeout=1200h"),
    words("get nothing"),
    words("get nothing -w json"),
    words("put foo bar2 --prev-kv"),
    words("put foo --ignore-value"),
    words("put foo bar --prev-kv -w json"),
    words("put foo baz --prev-kv -w fields"),
    words("put foo bar -w table"),
    words("put from-stdin", "a value\nof two lines"),
    words("get from-stdin"),
    words("put -- -dash value"),
    words("put empty ∅"),
    words("get empty -w json"),
    words("put missing --ignore-value"),
    words("put foo x --lease=1234abcd"),
    words("put foo x --ignore-value"),
    words("put"),
    words("put é ü"),
    words("get é -w json"),
    words("get é -w fields"),
  ],
  ranges: [
    ...["k1", "k2", "k3", "k4", "k5"].map((key, i) => words(`put ${key} v${9 - i}`)),
    words("put k3 again"),
    words("get k --prefix"),
    ...inFormats("get k --prefix"),
    words("get k2 k4"),
    words("get k4 k2"),
    words("get k3 --from-key"),
    words("get ∅ --prefix --keys-only"),
    words("get ∅ --from-key --keys-only"),
    words("get k --prefix --limit=2 -w json"),
    words("get k --prefix --count-only -w fields"),
    words("get k --prefix --count-only"),
    ...["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"].flatMap((target) => [
      words(`get k --prefix --sort-by=${target} --order=ASCEND --limit=4`),
      words(`get k --prefix --sort-by=${target} --order=DESCEND`),
    ]),
    words("get k --prefix --order=NONSENSE"),
    words("get k --prefix --rev=10 -w json"),
    words("get foo --rev=1"),
    words("get foo --rev=2"),
    words("get foo --rev=100000"),
    words("get foo --consistency=s"),
    words("get k --prefix --min-mod-rev=12 -w json"),
    words("get k --prefix --max-mod-rev=12 -w json"),
    words("get k --prefix --min-create-rev=12 --max-create-rev=14 -w json"),
    words("get k --prefix --from-key"),
    words("get k --prefix --stream"),
    words("get k --prefix --stream --limit=2"),
    words("get k --prefix --stream --rev=10"),
    words("get k --prefix --stream --keys-only"),
    words("get k --prefix --stream --count-only"),
    words("get k --prefix --stream --order=DESCEND"),
    words("get k --prefix --stream -w json"),
    words("get"),
  ],
  txn: [
    words("txn", txn),
    words("txn -i", txn),
    words("txn -w json", txn),
    words("txn -w fields", txn),
    words("txn -w table", txn),
    words("txn -w protobuf", txn),
    words("txn", failingTxn.replace("txn_is_no_op\n", "")),
    words("txn", failingTxn),
    words("txn", 'ver("k1") = "1"\nc("k1") > "1"\nval("k1") < "z"\n\nput k1 x\nput k1 y\n\n\n'),
    words("txn", "\nput a b\ndel a\n\n\n"),
    words("txn", "\n\n\n"),
    words("get new"),
  ],
  del: [
    words("del foo"),
    words("del foo"),
    words("put foo bar"),
    words("del foo --prev-kv"),
    words("put foo bar"),
    words("del foo --prev-kv -w json"),
    words("put foo bar"),
    words("del foo --prev-kv -w fields"),
    words("del k1 k3 --range"),
    words("del k --prefix --prev-kv"),
    words("del ∅ --prefix -w json"),
    words("del -- -dash -w table"),
    words("del from-stdin -w protobuf"),
    words("del x --from-key"),
    words("del"),
    words("get ∅ --prefix"),
  ],
  "members and endpoints": [
    ...inFormats("member list"),
    words("member list --hex -w json"),
    words("member list --consistency=s"),
    ...inFormats("endpoint health"),
    ...inFormats("endpoint status"),
    ...inFormats("endpoint hashkv"),
    words("endpoint hashkv --rev=5"),
    words("endpoint hashkv --rev=100000"),
    ...inFormats("alarm list"),
    words("alarm disarm"),
    words("version"),
  ],
  compaction: [
    words("put c 1"),
    words("compaction 5"),
    words("compaction 5"),
    words("compaction 8 --physical"),
    words("compaction 9 --physical -w json"),
    words("compaction 7 --physical"),
    words("compaction 100000"),
    words("compaction 0"),
    words("compaction"),
    words("compaction x"),
    words("compaction -- -1"),
    words("get c --rev=8"),
    words("get c --prefix --stream --rev=8"),
    words("get ∅ --prefix --rev=9 -w json"),
    words("endpoint hashkv --rev=8"),
    words("endpoint hashkv --rev=9"),
    words("endpoint hashkv --rev=6"),
    words("endpoint hashkv"),
  ],
};

/**
 * Masks ports, times, sizes and Raft positions, which differ between the servers. IDs are equal, because both advertise
 * the same URLs.
 */
export const mask = (text: string, { member }: PairMember): string =>
  text
    .replaceAll(`127.0.0.1:${member.port}`, "ENDPOINT")
    .replaceAll(String(member.port), "PORT")
    .replace(/"took":\s*"[^"]*"|took = \S+|"Took"\s*:\s*\S+/g, "TOOK")
    .replace(/[\d.]+(µs|ms|s)\b/g, "TIME")
    .replace(/"ts":"[^"]*"|"caller":"[^"]*"|0x[0-9a-f]{6,}|LocalAddr: '[^']*'/g, "LOG")
    .replace(
      /("?(?:raft_?[Tt]erm|raftIndex|raftAppliedIndex|dbSize|dbSizeInUse|RaftTerm|RaftIndex|RaftAppliedIndex|DBSize|DBSizeInUse)"?\s*:\s*)"?\d+"?/g,
      "$1N",
    )
    .replace(/\d+(\.\d+)? [kM]?B\b/g, "SIZE")
    .replace(/\d+(\.\d+)?%/g, "PERCENT")
    .replace(/(true|false)([,│ ]+)(true|false)([,│ ]+)\d+([,│ ]+)\d+([,│ ]+)\d+/g, "$1$2$3$4N$5N$6N")
    .replace(/[ ─]+/g, (run) => run[0] ?? "");
