/**
 * Routes fixed paths to their handlers, like Go's ServeMux: non-canonical paths are redirected, and unknown ones get
 * 404.
 */
import {
  type BodyUse,
  type Handler,
  type HttpHandlers,
  type HttpRequest,
  type HttpResponse,
  notFound,
  textType,
} from "./exchange.js";

export class Mux implements HttpHandlers {
  readonly #handlers: ReadonlyMap<string, Handler>;

  constructor(handlers: ReadonlyMap<string, Handler>) {
    this.#handlers = handlers;
  }

  /** Handles a request. Returns undefined if the client has disconnected. */
  async handle(request: HttpRequest): Promise<HttpResponse | undefined> {
    const decoded = decodePath(request.path);
    if (decoded === undefined) return malformed();
    const clean = cleanPath(request.path);
    if (clean !== request.path) return redirect(request, clean);
    return this.serve(request, decoded);
  }

  bodyOf(): BodyUse {
    return "none";
  }

  acceptsWebSocket(): boolean {
    return false;
  }

  /** Handles a request whose percent-decoded path is already canonical. */
  async serve(request: HttpRequest, path: string): Promise<HttpResponse | undefined> {
    const handler = this.#handlers.get(path);
    return handler ? handler(request) : notFound();
  }
}

/** Returns the response for a path that cannot be percent-decoded. */
export function malformed(): HttpResponse {
  return { status: 400, headers: [textType], body: "400 Bad Request" };
}

/** Returns a redirect to the canonical path, as Go's ServeMux does. */
export function redirect(request: HttpRequest, path: string): HttpResponse {
  const target = request.query === "" ? path : `${path}?${request.query}`;
  const headers: [string, string][] = [["Location", target]];
  if (request.method !== "GET" && request.method !== "HEAD") return { status: 307, headers, body: "" };
  headers.unshift(["Content-Type", "text/html; charset=utf-8"]);
  const escaped = target.replaceAll("&", "&amp;").replaceAll('"', "&#34;").replaceAll("<", "&lt;");
  return { status: 307, headers, body: `<a href="${escaped}">Temporary Redirect</a>.\n\n` };
}

/** Percent-decodes a path, mapping bytes to Latin-1. Returns undefined if an escape is malformed. */
export function decodePath(path: string): string | undefined {
  if (!path.includes("%")) return path;
  if (/%(?![0-9a-fA-F]{2})/.test(path)) return undefined;
  return path.replace(/%([0-9a-fA-F]{2})/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 16)));
}

/** Returns the canonical path, without ".", ".." or empty segments. A trailing slash is preserved. */
export function cleanPath(path: string): string {
  if (path.startsWith("/") && !path.includes("//") && !path.includes("/.")) return path;
  const kept: string[] = [];
  for (const segment of path.split("/")) {
    if (segment === "..") kept.pop();
    else if (segment !== "" && segment !== ".") kept.push(segment);
  }
  const clean = `/${kept.join("/")}`;
  return path.endsWith("/") && clean !== "/" ? `${clean}/` : clean;
}
