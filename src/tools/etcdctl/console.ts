/** etcdctl console (an etcd-ts extension): the flags. The console is a separate bundle, loaded only when it runs. */
import { once } from "node:events";
import { rmSync, writeFileSync } from "node:fs";
import { portMax, splitHostPort, type HostPort } from "../../platform/base/index.js";
import {
  badArguments,
  boolFlag,
  command,
  CommandError,
  ExitCode,
  print,
  printError,
  stringFlag,
  stringListFlag,
} from "../cli/index.js";
import { timingFlags } from "./global-flags.js";
import { readPem, Session } from "./session.js";

function reject(message: string): never {
  throw badArguments(message);
}

function addressOf(text: string): HostPort {
  const address = splitHostPort(text);
  if (!address?.host || text.endsWith(":") || address.port > portMax)
    reject(`--listen must be host:port, not "${text}"`);
  return address;
}

export const consoleCommand = command({
  use: "console",
  short: "Serves a web console for the cluster",
  isExtension: true,
  flags: {
    listen: stringFlag("Address to listen on. Any but a loopback address requires TLS", "127.0.0.1:2390"),
    "listen-cert": stringFlag("Certificate file with which to serve HTTPS"),
    "listen-key": stringFlag("Key file of --listen-cert"),
    "allowed-hosts": stringListFlag("Additional host:port values by which browsers reach the console", []),
    "link-file": stringFlag("Write the link, which contains the token, to this new file instead of printing it"),
    "allow-writes": boolFlag("Allow editing, deleting and compacting"),
    separator: stringFlag("Text that separates the segments of a key", "/"),
    ...timingFlags,
  },
  run: async (invocation) => {
    const { flags, args, cleanups } = invocation;
    const { separator, "heartbeat-interval": heartbeatMs, "election-timeout": electionMs } = flags;
    if (args.length > 0) reject("console takes no arguments");
    if (separator === "") reject("--separator must not be empty");
    if (heartbeatMs < 0 || electionMs < 0) reject("--heartbeat-interval and --election-timeout must not be negative");
    const [cert, key] = [readPem(flags["listen-cert"]), readPem(flags["listen-key"])];
    if ((cert === undefined) !== (key === undefined)) reject("--listen-cert and --listen-key must be given together");
    const listen = addressOf(flags.listen);
    const badHost = flags["allowed-hosts"].find((host) => !/^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d{1,5})?$/i.test(host));
    if (badHost !== undefined) reject(`--allowed-hosts must be host:port, without a scheme or path, not "${badHost}"`);
    const session = await Session.of(invocation);
    if (session.flags["command-timeout"] <= 0) reject("--command-timeout must be positive");
    const { startConsole } = await import("../console/index.js");
    const running = await startConsole({
      client: { endpoints: session.endpoints, ...session.security },
      timeoutMs: session.flags["command-timeout"],
      listen,
      certificate: cert && key && { cert, key },
      allowedHosts: flags["allowed-hosts"],
      allowWrites: flags["allow-writes"],
      separator,
      heartbeatMs,
      electionMs,
    }).catch((error: Error) => {
      throw new CommandError(ExitCode.Error, `cannot start the console: ${error.message}`);
    });
    try {
      const stopped = Promise.race([once(process, "SIGINT"), once(process, "SIGTERM")]);
      if (running.warning !== null) printError(`Warning: the cluster is unavailable: ${running.warning}\n`);
      const file = flags["link-file"];
      if (file !== "") {
        writeLink(file, running.link);
        cleanups.push(() => rmSync(file, { force: true }));
      }
      const mode = flags["allow-writes"] ? "with writes allowed" : "read-only";
      const where = file === "" ? `this link, and keep it private:\n\n  ${running.link}\n` : `the link in ${file}.`;
      print(`The console is running, ${mode}. Open ${where}\nPress Ctrl-C to stop it.\n`);
      await stopped;
    } finally {
      await running.close();
    }
  },
});

/** An existing file is rejected, because other users may be able to read it. */
function writeLink(file: string, link: string): void {
  try {
    writeFileSync(file, `${link}\n`, { mode: 0o600, flag: "wx" });
  } catch (error) {
    reject(`cannot create --link-file: ${(error as Error).message}`);
  }
}
