/**
 * Serves /debug/pprof/ with the paths of Go's net/http/pprof, as etcd does, returning V8's profiles in pprof format.
 * Profiles that exist only in Go are empty or return an explanation.
 */
import { readdirSync, readFileSync } from "node:fs";
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import type { ProfileRequest, ThreadProfile } from "../../platform/base/index.js";
import { type Handler, type HttpRequest, type HttpResponse, plainError, textType } from "./exchange.js";
import { redirect } from "./mux.js";
import { ProfileWriter } from "./profile-writer.js";
import { cpuProfile, heapProfile, threadFrame } from "./v8-profiles.js";

const compress = promisify(gzip);
const prefix = "/debug/pprof/";
const secondsDefault = 30;
/** Maximum duration of a CPU profile, whose memory use grows with its duration. */
const secondsMax = 600;

interface PprofOptions {
  /** Profiles every thread. Returns null if a profile is already in progress. */
  readonly profiles: (request: ProfileRequest) => Promise<readonly ThreadProfile[] | null>;
  readonly commandLine: readonly string[];
}

/** Descriptions of the profiles for the index page. */
const descriptions = {
  cmdline: "The command line of this process",
  profile: "CPU profile of the JavaScript threads. Set its duration with the seconds parameter.",
  heap: "Live memory of the JavaScript threads, by allocation site.",
  allocs: "The same as heap, because V8 does not keep samples of freed objects.",
  threadcreate: "The threads of this process, by name.",
  goroutine: "The same as threadcreate, because there are no goroutines.",
  block: "Always empty, because JavaScript threads do not block on each other.",
  mutex: "Always empty, for the same reason as block.",
} as const;

/** Returns the handlers by path. */
export function pprofHandlers({ profiles, commandLine }: PprofOptions): readonly (readonly [string, Handler])[] {
  const cpu: Handler = async (request) => {
    const seconds = secondsOf(request);
    const threads = await profiles({ kind: "cpu", seconds });
    if (threads === null) return failed("Could not enable CPU profiling: cpu profiling already in use");
    return profileResponse(request, "profile", cpuProfile(threads, seconds));
  };
  const heap: (name: string) => Handler = (name) => async (request) => {
    const threads = await profiles({ kind: "heap" });
    return threads === null ? failed("Could not read the heaps") : profileResponse(request, name, heapProfile(threads));
  };
  const threads: (name: string) => Handler = (name) => (request) => profileResponse(request, name, threadProfile(name));
  const emptyProfile: (name: string) => Handler = (name) => (request) => {
    const values = [["contentions", "count"] as const, ["delay", "nanoseconds"] as const];
    return profileResponse(request, name, new ProfileWriter({ values }));
  };
  const named: Readonly<Record<string, Handler>> = {
    "": () => ({ status: 200, headers: [["Content-Type", "text/html; charset=utf-8"]], body: index() }),
    cmdline: () => ({ status: 200, headers: [textType], body: commandLine.join("\0") }),
    profile: cpu,
    heap: heap("heap"),
    allocs: heap("allocs"),
    threadcreate: threads("threadcreate"),
    goroutine: threads("goroutine"),
    block: emptyProfile("block"),
    mutex: emptyProfile("mutex"),
    // pprof uses this to resolve addresses to names. Our profiles contain no addresses.
    symbol: () => ({ status: 200, headers: [textType], body: "num_symbols: 0\n" }),
    trace: () => failed("Could not enable tracing: this is not a Go program; see /debug/pprof/profile"),
  };
  const bare: Handler = (request) => redirect(request, prefix);
  return [
    [prefix.slice(0, -1), bare],
    ...Object.entries(named).map(([name, handler]) => [prefix + name, handler] as const),
  ];
}

function secondsOf({ query }: HttpRequest): number {
  const seconds = Number(new URLSearchParams(query).get("seconds"));
  return seconds > 0 ? Math.min(seconds, secondsMax) : secondsDefault;
}

/** As in Go, returns the profile as gzipped protobuf, or as readable text if the `debug` parameter is set. */
async function profileResponse({ query }: HttpRequest, name: string, profile: ProfileWriter): Promise<HttpResponse> {
  const debug = Number(new URLSearchParams(query).get("debug"));
  if (debug > 0) return { status: 200, headers: [textType], body: profile.text() };
  const headers = [
    ["Content-Type", "application/octet-stream"],
    ["Content-Disposition", `attachment; filename="${name}"`],
    ["X-Content-Type-Options", "nosniff"],
  ] as const;
  return { status: 200, headers, body: await compress(profile.encode(Date.now())) };
}

function failed(text: string): HttpResponse {
  return plainError(500, text, ["X-Go-Pprof", "1"]);
}

/** Returns a profile that lists all OS threads, including Rust's and Node's internal ones. */
function threadProfile(name: string): ProfileWriter {
  const profile = new ProfileWriter({ values: [[name, "count"]], period: 1 });
  for (const thread of threadNames()) profile.add([threadFrame(thread)], [1], thread);
  return profile;
}

function threadNames(): string[] {
  const tasks = "/proc/self/task";
  try {
    return readdirSync(tasks).map((id) => readFileSync(`${tasks}/${id}/comm`, "utf8").trim());
  } catch {
    // This is not Linux, or a thread has just exited.
    return [];
  }
}

function index(): string {
  const rows = Object.entries(descriptions).map(([name, text]) => `<li><a href="${name}">${name}</a>: ${text}</li>`);
  return `<html><head><title>${prefix}</title></head><body><p>${prefix}</p><ul>\n${rows.join("\n")}\n</ul></body></html>\n`;
}
