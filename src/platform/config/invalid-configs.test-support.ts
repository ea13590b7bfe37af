/**
 * Configurations that etcd 3.7.5 rejects, with its messages. Unit tests check etcd-ts against them, and test/e2e checks
 * a real etcd.
 */

const unmarshalError = "invalid log rotation config: json: cannot unmarshal";

/** Builds test cases from invalid values of --log-rotation-config-json and etcd's message for each. */
function rotationCases(texts: readonly (readonly [json: string, text: string])[]): [string[], 1, string][] {
  const flags = ["--enable-log-rotation", "--log-outputs=/dev/null"];
  return texts.map(([json, text]) => [[...flags, `--log-rotation-config-json=${json}`], 1, text]);
}

/** Invalid command lines, each with the exit code and message of etcd 3.7.5. */
export const invalidArguments: readonly (readonly [readonly string[], 1 | 2, string])[] = [
  [["--nope"], 2, "flag provided but not defined: -nope"],
  [["--nope", "-h"], 2, "flag provided but not defined: -nope"],
  [["--version", "--nope"], 2, "flag provided but not defined: -nope"],
  [["--experimental-max-learners=2"], 2, "flag provided but not defined: -experimental-max-learners"],
  [["--enable-v2"], 2, "flag provided but not defined: -enable-v2"],
  [["--discovery=x"], 2, "flag provided but not defined: -discovery"],
  [["--name"], 2, "flag needs an argument: -name"],
  [["--config-file"], 2, "flag needs an argument: -config-file"],
  [["---name", "x"], 2, "bad flag syntax: ---name"],
  [["--=x"], 2, "bad flag syntax: --=x"],
  [["stray"], 1, '"stray" is not a valid flag'],
  [["stray", "--nope"], 1, '"stray" is not a valid flag'],
  [["--version", "stray"], 1, '"stray" is not a valid flag'],
  [["-"], 1, '"-" is not a valid flag'],
  [["--", "foo"], 1, '"foo" is not a valid flag'],
  [["--heartbeat-interval=abc"], 2, 'invalid value "abc" for flag -heartbeat-interval: parse error'],
  [["--heartbeat-interval=-1"], 2, 'invalid value "-1" for flag -heartbeat-interval: parse error'],
  [["--heartbeat-interval=08"], 2, 'invalid value "08" for flag -heartbeat-interval: parse error'],
  [["--snapshot-count=+5"], 2, 'invalid value "+5" for flag -snapshot-count: parse error'],
  [
    ["--snapshot-count=18446744073709551616"],
    2,
    'invalid value "18446744073709551616" for flag -snapshot-count: value out of range',
  ],
  [
    ["--quota-backend-bytes=9223372036854775808"],
    2,
    'invalid value "9223372036854775808" for flag -quota-backend-bytes: value out of range',
  ],
  [["--pre-vote=maybe"], 2, 'invalid boolean value "maybe" for -pre-vote: parse error'],
  [["--version=x"], 2, 'invalid boolean value "x" for -version: parse error'],
  [["--warning-apply-duration=5"], 2, 'invalid value "5" for flag -warning-apply-duration: parse error'],
  [["--initial-cluster-state=weird"], 2, 'invalid value "weird" for flag -initial-cluster-state: invalid value'],
  [["--discovery-fallback=x"], 2, 'invalid value "x" for flag -discovery-fallback: invalid value'],
  [["--v2-deprecation=not-yet"], 2, 'invalid value "not-yet" for flag -v2-deprecation: invalid value "not-yet"'],
  [
    ["--feature-gates=Nope=true"],
    2,
    'invalid value "Nope=true" for flag -feature-gates: unrecognized feature gate: Nope',
  ],
  [
    ["--feature-gates=LeaseCheckpoint"],
    2,
    'invalid value "LeaseCheckpoint" for flag -feature-gates: missing bool value for LeaseCheckpoint',
  ],
  [["--cors=x"], 2, 'invalid value "x" for flag -cors: URL scheme must be http, https, unix, or unixs: x'],
  [
    ["--listen-client-urls", "127.0.0.1:1234"],
    2,
    'invalid value "127.0.0.1:1234" for flag -listen-client-urls: parse "127.0.0.1:1234": first path segment in URL cannot contain colon',
  ],
  [
    ["--listen-client-urls", "http://127.0.0.1"],
    2,
    'invalid value "http://127.0.0.1" for flag -listen-client-urls: URL address does not have the form "host:port": http://127.0.0.1',
  ],
  [
    ["--listen-client-urls", "http://127.0.0.1:1/path"],
    2,
    'invalid value "http://127.0.0.1:1/path" for flag -listen-client-urls: URL must not contain a path: http://127.0.0.1:1/path',
  ],
  [
    ["--listen-peer-urls", "ftp://127.0.0.1:1"],
    2,
    'invalid value "ftp://127.0.0.1:1" for flag -listen-peer-urls: URL scheme must be http, https, unix, or unixs: ftp://127.0.0.1:1',
  ],
  [
    ["--listen-client-urls", "http://127.0.0.1:1,"],
    2,
    'invalid value "http://127.0.0.1:1," for flag -listen-client-urls: URL scheme must be http, https, unix, or unixs: ',
  ],
  [
    ["--listen-client-urls", "http://127.0.0.1:x"],
    2,
    'invalid value "http://127.0.0.1:x" for flag -listen-client-urls: parse "http://127.0.0.1:x": invalid port ":x" after host',
  ],
  [
    ["--listen-client-urls", "http://a b:1"],
    2,
    'invalid value "http://a b:1" for flag -listen-client-urls: parse "http://a b:1": invalid character " " in host name',
  ],
  [["--cors="], 2, 'invalid value "" for flag -cors: URL scheme must be http, https, unix, or unixs: '],
  [
    ["--cors=*,http://a:1"],
    2,
    'invalid value "*,http://a:1" for flag -cors: URL scheme must be http, https, unix, or unixs: *',
  ],
  [["--listen-client-urls", "http://127.0.0.01:1"], 1, "expected IP in URL for binding (http://127.0.0.01:1)"],
  [["--listen-client-urls", "http://LOCALHOST:1"], 1, "expected IP in URL for binding (http://LOCALHOST:1)"],
  [["--listen-client-urls="], 1, "--advertise-client-urls is required when --listen-client-urls is set explicitly"],
  [
    ["--initial-advertise-peer-urls", "http://:1"],
    1,
    '--initial-advertise-peer-urls "http://:1" must be "host:port" (unexpected empty host (http://:1))',
  ],
  [
    ["--advertise-client-urls", "http://:1"],
    1,
    '--advertise-client-urls "http://:1" must be in the format "host:port", "unix:/path/to/socket" or "unixs:/path/to/socket" (unexpected empty host (http://:1))',
  ],
  [
    ["--discovery-fallback=proxy"],
    1,
    `v2 proxy is deprecated, and --discovery-fallback can't be configured as "proxy"`,
  ],
  [["--discovery-token=x"], 1, "both --discovery-token and --discovery-endpoints must be set"],
  [["--discovery-endpoints=x"], 1, "both --discovery-token and --discovery-endpoints must be set"],
  [["--auto-compaction-mode="], 1, "undefined auto-compaction-mode"],
  [
    ["--tls-min-version=TLS1.3", "--cipher-suites=TLS_AES_128_GCM_SHA256"],
    1,
    "cipher suites cannot be configured when only TLS1.3 is enabled",
  ],
  [["--listen-client-urls", "http://a.com:1"], 1, "expected IP in URL for binding (http://a.com:1)"],
  [
    ["--listen-client-urls", "http://127.0.0.1:1"],
    1,
    "--advertise-client-urls is required when --listen-client-urls is set explicitly",
  ],
  [["--heartbeat-interval=0"], 1, "--heartbeat-interval must be >0 (set to 0ms)"],
  [["--election-timeout=0"], 1, "--election-timeout must be >0 (set to 0ms)"],
  [
    ["--election-timeout", "400"],
    1,
    "--election-timeout[400ms] should be at least as 5 times as --heartbeat-interval[100ms]",
  ],
  [["--election-timeout=60000"], 1, "--election-timeout[60000ms] is too long, and should be set less than 50000ms"],
  [["--compact-hash-check-time=0s"], 1, "--compact-hash-check-time must be >0 (set to 0s)"],
  [["--auto-compaction-mode=x"], 1, 'unknown auto-compaction-mode "x"'],
  [["--auto-compaction-retention=abc"], 1, 'error parsing CompactionRetention: time: invalid duration "abc"'],
  [["--auto-compaction-retention=-3"], 1, 'error parsing CompactionRetention: time: missing unit in duration "-3"'],
  [
    ["--enable-distributed-tracing", "--distributed-tracing-sampling-rate=-1"],
    1,
    "distributed tracing configurition is not valid: (tracing sampling rate must be positive)",
  ],
  [
    ["--enable-distributed-tracing", "--distributed-tracing-sampling-rate=1000001"],
    1,
    "distributed tracing configurition is not valid: (tracing sampling rate must be less than 1000000)",
  ],
  [["--log-format=foo"], 1, "unknown log format: foo, supported values json, console"],
  [["--logger=foo"], 1, 'unknown logger option "foo"'],
  [["--log-outputs=default,stderr"], 1, 'multi logoutput for "default" is not supported yet'],
  [
    ["--log-outputs=stderr,systemd/journal"],
    1,
    `running with systemd/journal but other '--log-outputs' values (["stderr" "systemd/journal"]) are configured with 'default'; override 'default' value with something else`,
  ],
  [["--enable-log-rotation"], 1, "--log-outputs requires a single file path when --log-rotate-config-json is defined"],
  [
    ["--enable-log-rotation", "--log-outputs=/dev/null,/dev/zero"],
    1,
    "--log-outputs requires a single file path when --log-rotate-config-json is defined",
  ],
  ...rotationCases([
    ["", "improperly formatted log rotation config: unexpected end of JSON input"],
    ["[]", `${unmarshalError} array into Go value of type embed.logRotationConfig`],
    ['{"maxsize":true}', `${unmarshalError} bool into Go struct field logRotationConfig.Logger.maxsize of type int`],
    ['{"MaxAge":1.5}', `${unmarshalError} number 1.5 into Go struct field logRotationConfig.Logger.maxage of type int`],
    ['{"compress":1}', `${unmarshalError} number into Go struct field logRotationConfig.Logger.compress of type bool`],
  ]),
  [["--tls-min-version=x"], 1, 'unexpected TLS version "x" (must be one of: TLS1.2, TLS1.3)'],
  [
    ["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
    1,
    "min version (TLS1.3) is greater than max version (TLS1.2)",
  ],
  [["--config-file=/nope"], 1, "open /nope: no such file or directory"],
];

/**
 * A well-formed file with invalid values. The error message echoes the values, which proves that the file was parsed.
 */
const probe = "heartbeat-interval: 101\nelection-timeout: 7\n";
const probeError = "--election-timeout[7ms] should be at least as 5 times as --heartbeat-interval[101ms]";
const inUtf16 = Buffer.from(`\ufeff${probe}`, "utf16le");

const yamlError = (message: string): string => `error converting YAML to JSON: yaml: ${message}`;

/** Invalid configuration files by description, each with etcd's message. The exit code is always 1. */
export const invalidFiles: Readonly<Record<string, readonly [content: string | Uint8Array, text: string]>> = {
  "UTF-8": [probe, probeError],
  "UTF-8 with a BOM": [`\ufeff${probe}`, probeError],
  "UTF-16 LE": [inUtf16, probeError],
  "UTF-16 BE": [Buffer.from(inUtf16).swap16(), probeError],
  CRLF: [probe.replaceAll("\n", "\r\n"), probeError],
  "bare CR": [probe.replaceAll("\n", "\r"), probeError],
  "next line": [probe.replaceAll("\n", "\x85"), probeError],
  "line separator": [probe.replaceAll("\n", "\u2028"), probeError],
  JSON: ['{"heartbeat-interval": 101, "election-timeout": 7}', probeError],
  "a second document": [`${probe}---\nelection-timeout: 1000\n`, probeError],
  "mixed-case and duplicate keys": ["Heartbeat-Interval: 101\nelection-timeout: 9\nelection-timeout: 7\n", probeError],
  "hexadecimal and octal numbers": ["heartbeat-interval: 0x65\nelection-timeout: 0_7\n", probeError],
  "UTF-16 without a BOM": [inUtf16.subarray(2), yamlError("control characters are not allowed")],
};
