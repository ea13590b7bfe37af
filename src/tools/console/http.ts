/** Serves the page's files and its calls over HTTP. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { IncomingMessage, ServerResponse } from "node:http";
import { join } from "node:path";
import { packageRoot } from "../../platform/base/index.js";
import type { Api } from "./api/api.js";
import { failureOf, RequestError } from "./api/failure.js";
import { Fields } from "./api/fields.js";
import type { Guard } from "./guard.js";
import type { Failure } from "./protocol.js";

/** Enough for a value of 10 MiB, etcd's recommended maximum, as spaced hexadecimal. */
const requestBytesMax = 32 << 20;

const policy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
];

const commonHeaders = {
  "content-security-policy": policy.join("; "),
  "x-frame-options": "DENY",
  "x-content-type-options": "nosniff",
  "referrer-policy": "no-referrer",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "cache-control": "no-store",
};

/** The files that scripts/console/bundle.ts builds, by URL path. */
const assets = [
  ["/", "index.html", "text/html; charset=utf-8"],
  ["/main.js", "main.js", "text/javascript; charset=utf-8"],
  ["/main.css", "main.css", "text/css; charset=utf-8"],
  ["/icon.svg", "icon.svg", "image/svg+xml"],
] as const;

const statuses: Readonly<Record<Failure["kind"], number>> = {
  invalid: 400,
  token: 401,
  denied: 403,
  compacted: 410,
  other: 502,
  unavailable: 503,
  "outcome-unknown": 504,
};

export class Site {
  readonly #api: Api;
  readonly #guard: Guard;
  readonly #files = new Map<string, { type: string; content: Buffer }>();

  constructor(api: Api, guard: Guard) {
    this.#api = api;
    this.#guard = guard;
    const directory = join(packageRoot(), "dist", "bundle", "console");
    for (const [path, name, type] of assets)
      this.#files.set(path, { type, content: readFileSync(join(directory, name)) });
  }

  /** Never rejects. */
  async handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    try {
      this.#guard.checkHost(request);
      const [path = ""] = (request.url ?? "").split("?");
      if (request.method === "POST" && path.startsWith("/api/")) return await this.#call(path, request, response);
      const file = request.method === "GET" || request.method === "HEAD" ? this.#files.get(path) : undefined;
      if (file === undefined) send(response, 404, "text/plain", "Not found\n");
      else send(response, 200, file.type, file.content);
    } catch (error) {
      const failure = failureOf(error);
      if (response.headersSent) response.end(`${JSON.stringify({ changes: [], skipped: 0, failure })}\n`);
      else send(response, statuses[failure.kind], "application/json", JSON.stringify(failure));
    }
  }

  async #call(path: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    this.#guard.checkCall(request);
    const closed = new AbortController();
    const { signal } = closed;
    response.once("close", () => closed.abort());
    const fields = Fields.parse(await readBody(request));
    const name = path.slice("/api/".length);
    if (name !== "changes")
      return send(response, 200, "application/json", JSON.stringify(await this.#api.call(name, fields, signal)));
    for await (const batch of this.#api.changes(fields, signal)) {
      if (!response.headersSent) response.writeHead(200, { ...commonHeaders, "content-type": "application/x-ndjson" });
      if (!response.write(`${JSON.stringify(batch)}\n`)) await once(response, "drain", { signal });
    }
    response.end();
  }
}

function send(response: ServerResponse, status: number, type: string, body: string | Buffer): void {
  response.writeHead(status, { ...commonHeaders, "content-type": type }).end(body);
}

async function readBody(request: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes <= requestBytesMax) chunks.push(chunk);
  }
  if (bytes > requestBytesMax) throw new RequestError("invalid", "The request is too large.");
  return Buffer.concat(chunks).toString();
}
