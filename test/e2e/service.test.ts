/**
 * Tests that init systems, shells and monitoring see the server as they see etcd: its process name, signal handling,
 * systemd notification and log output.
 */
import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { afterEach, beforeEach, describe } from "node:test";
import {
  base64,
  callAt,
  encodeMessage,
  extendedTest,
  freePorts,
  GrpcClient,
  Member,
  ourCommand,
  patience,
  temporaryDir,
  test,
  until,
  type MemberOptions,
  type TemporaryDir,
} from "../support/index.js";

/** A server that fails to exit must not block the test suite. */
const bounded = { timeout: 600_000 * patience };

let member: Member | undefined;
let dir: TemporaryDir;

const start = async (overrides: Partial<MemberOptions> = {}): Promise<Member> => {
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const dataDir = join(dir.path, "data");
  return (member = await Member.start({ command: ourCommand(), dataDir, clientPort, peerPort, ...overrides }));
};

beforeEach(async () => {
  dir = await temporaryDir();
});

afterEach(async () => {
  await member?.kill();
  await dir.remove();
});

describe("the process", () => {
  test("is named etcd and shows its flags in the process list", bounded, async () => {
    const { pid } = await start({ flags: ["--name=default", "--max-txn-ops=7"] });
    assert.equal(readFileSync(`/proc/${pid}/comm`, "utf8"), "etcd\n");
    const [command, first] = readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0");
    assert.deepEqual([command, first], [ourCommand()[0], `--data-dir=${join(dir.path, "data")}`]);
    assert.match(execFileSync("ps", ["-o", "args=", "-p", String(pid)], { encoding: "utf8" }), /--max-txn-ops=7$/m);
  });

  test("ignores environment variables meant for other Node programs", bounded, async () => {
    const foreign = { NODE_OPTIONS: "--no-such-flag", OPENSSL_CONF: "/nonexistent", LIBC: "musl" };
    await start({ env: { PATH: process.env["PATH"], ...foreign } });
  });
});

describe("a hardened systemd unit", () => {
  const skip = spawnSync("unshare", ["-m", "true"]).status === 0 ? false : "mounting is not permitted here";

  test(
    "runs the server without privileges and with only its data directory writable",
    { ...bounded, skip },
    async () => {
      const data = join(dir.path, "data");
      mkdirSync(data, { mode: 0o700 });
      const script = `set -e
        mount --bind "$0" "$0"
        for place in / "$(stat -c %m "$0/..")"; do mount -o remount,bind,ro "$place"; done
        ! touch "$0/../file" 2>/dev/null || exit 1
        exec setpriv --no-new-privs --bounding-set=-all "$@"`;
      const { port } = await start({ command: ["unshare", "-m", "sh", "-c", script, data, ...ourCommand()] });
      await callAt(port, "Maintenance/Status", {});
    },
  );
});

describe("signals", () => {
  test("that etcd ignores have no effect, and SIGUSR1 opens no debugger", bounded, async () => {
    const { pid, port } = await start();
    for (const signal of [
      "SIGUSR1",
      "SIGUSR2",
      "SIGALRM",
      "SIGVTALRM",
      "SIGXCPU",
      "SIGIO",
      "SIGPWR",
      "SIGPIPE",
    ] as const) {
      process.kill(pid, signal);
    }
    await callAt(port, "Maintenance/Status", {});
    await member!.stop();
    assert.deepEqual(
      member!.log.filter((line) => !line.startsWith("{")),
      [],
    );
  });

  test(
    "SIGUSR1 enables call logging, SIGUSR2 disables it, and SIGHUP terminates the process as in Go",
    bounded,
    async () => {
      const { exited, port } = await start();
      const logsCalls = async (): Promise<boolean> => {
        const callsLogged = (): number => member!.log.filter((line) => line.includes('"level":"debug"')).length;
        const before = callsLogged();
        await callAt(port, "Maintenance/Status", {});
        return callsLogged() > before;
      };
      member!.signal("SIGUSR1");
      await until(logsCalls, "calls are logged");
      member!.signal("SIGUSR2");
      await until(async () => !(await logsCalls()), "calls are no longer logged");
      member!.signal("SIGHUP");
      assert.deepEqual(await exited, { code: null, signal: "SIGHUP" });
    },
  );

  test("SIGHUP is ignored under nohup", bounded, async () => {
    const { port } = await start({ command: ["nohup", ...ourCommand()] });
    member!.signal("SIGHUP");
    await callAt(port, "Maintenance/Status", {});
  });
});

describe("systemd", () => {
  const skip = spawnSync("python3", ["--version"]).status === 0 ? false : "skipped: python3 is missing";
  /**
   * Python script that mimics systemd: it receives one datagram along with the sender's PID from the kernel, or times
   * out. Node has no Unix datagram sockets.
   */
  const manager = `
import socket, struct, sys
name = sys.argv[1]
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
s.settimeout(300)
s.bind("\\0" + name[1:] if name[0] == "@" else name)
print("listening", flush=True)
text, [(_, _, sender)], _, _ = s.recvmsg(99, 99)
print(struct.unpack("3i", sender)[0], text.decode(), flush=True)`;

  /**
   * Returns the first notification that the manager receives from a server configured only by environment variables, as
   * in etcd's unit file.
   */
  const firstNotification = async (socket: string): Promise<string> => {
    const python = spawn("python3", ["-c", manager, socket], { stdio: ["ignore", "pipe", "inherit"] });
    const lines = createInterface({ input: python.stdout })[Symbol.asyncIterator]();
    assert.equal((await lines.next()).value, "listening");
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    const [client, peer] = [`http://127.0.0.1:${clientPort}`, `http://127.0.0.1:${peerPort}`];
    const settings = {
      ETCD_DATA_DIR: join(dir.path, "data"),
      ETCD_NAME: "0123456789abcdef",
      ETCD_LISTEN_CLIENT_URLS: client,
      ETCD_ADVERTISE_CLIENT_URLS: client,
      ETCD_LISTEN_PEER_URLS: peer,
      ETCD_INITIAL_ADVERTISE_PEER_URLS: peer,
      ETCD_INITIAL_CLUSTER: `0123456789abcdef=${peer}`,
    };
    const env = { PATH: process.env["PATH"], NOTIFY_SOCKET: socket, ...settings };
    const options = { command: ourCommand(), dataDir: settings.ETCD_DATA_DIR, clientPort, peerPort, cwd: "/", env };
    member = Member.launchBare(options, []);
    const notification = (await lines.next()).value as string;
    await callAt(clientPort, "Maintenance/Status", {});
    return notification;
  };

  extendedTest("receives the readiness notification from the main process", { ...bounded, skip }, async () => {
    assert.equal(await firstNotification(join(dir.path, "notify")), `${member!.pid} READY=1`);
  });

  extendedTest("receives the notification on an abstract socket", { ...bounded, skip }, async () => {
    assert.equal(await firstNotification(`@etcd-ts-test-${process.pid}`), `${member!.pid} READY=1`);
  });

  test("that is not listening causes a logged error, and the server keeps running", bounded, async () => {
    const socket = join(dir.path, "nobody");
    const { port } = await start({ env: { PATH: process.env["PATH"], NOTIFY_SOCKET: socket } });
    assert.match(await member!.waitForLog("failed to notify systemd for readiness"), /"level":"error".*No such file/);
    await callAt(port, "Maintenance/Status", {});
  });
});

describe("log output", () => {
  /** Logs enough to fill any pipe. At debug level, calls are logged with their keys, up to a hundred per second. */
  const fill = async (port: number): Promise<void> => {
    const client = new GrpcClient(port);
    const request = encodeMessage("etcdserverpb.RangeRequest", { key: base64("k".repeat(20_000)) });
    const call = (): Promise<unknown> => client.unary("/etcdserverpb.KV/Range", request);
    for (let i = 0; i < 30; i++) await Promise.all(Array.from({ length: 50 }, call));
    client.close();
  };

  test("on a full disk does not keep the server from serving", bounded, async () => {
    await start({ flags: ["--log-outputs=stderr,/dev/full"] });
    await callAt(member!.port, "Maintenance/Status", {});
  });

  test("whose reader pauses or disconnects does not block the server", bounded, async () => {
    const { port } = await start({ flags: ["--log-level=debug"] });
    member!.readLog("later");
    await fill(port);
    member!.readLog("on");
    await member!.waitForLog("dropped log lines: log output is not writable");
    member!.readLog("never");
    await fill(port);
  });
});

describe("a failed start", () => {
  /** Starts the server with `flags` after the usual ones, and returns its exit code and last log line. */
  const lastLine = async (...flags: string[]): Promise<{ code: number | null; line: Record<string, unknown> }> => {
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    member = Member.launch({ command: ourCommand(), dataDir: join(dir.path, "data"), clientPort, peerPort, flags });
    const { code } = await member.exited;
    return { code, line: JSON.parse(member.log.at(-1)!) as Record<string, unknown> };
  };

  test("logs what failed and why", bounded, async (t) => {
    const taken = createServer();
    t.after(() => taken.close());
    await new Promise<void>((resolve) => taken.listen(0, "127.0.0.1", resolve));
    const { port } = taken.address() as AddressInfo;
    const file = join(dir.path, "file");
    writeFileSync(file, "");
    for (const [flag, message, reason] of [
      [`--listen-client-urls=http://127.0.0.1:${port}`, "failed to listen", /address already in use/],
      [`--listen-peer-urls=http://127.0.0.1:${port}`, "failed to listen", /address already in use/],
      [`--data-dir=${file}`, "failed to open the data directory", /is not a directory/],
      ["--initial-cluster=other=http://127.0.0.1:7", "failed to bootstrap the cluster", /couldn't find local name/],
    ] as const) {
      const { code, line } = await lastLine(flag);
      assert.deepEqual([code, line["level"], line["msg"]], [1, "fatal", message]);
      assert.match(String(line["error"]), reason);
    }
  });
});
