/** Fetches text from an endpoint over HTTP, for example its /metrics. */
import type { IncomingMessage } from "node:http";
import { authorityOf, parseEndpoint } from "../platform/base/index.js";
import { connectPlain } from "./connect-plain.js";
import type { TlsOptions } from "./tls-options.js";
import { loadTlsDialer } from "./load-tls-dialer.js";

const idleTimeoutMs = 5000;

/** Returns the response body. Throws if the request fails or times out. */
export async function fetchText(endpoint: string, path: string, tls: TlsOptions | undefined): Promise<string> {
  const { get } = await import("node:http");
  const target = parseEndpoint(endpoint, tls !== undefined);
  const dialer = target.isSecure ? await loadTlsDialer(tls, "http/1.1") : null;
  const socket = (dialer?.connect(target) ?? connectPlain(target)).setTimeout(idleTimeoutMs);
  const headers = { Host: authorityOf(target) };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const request = get({ path, headers, timeout: idleTimeoutMs, createConnection: () => socket }, resolve);
    request.once("timeout", () => request.destroy(new Error(`${endpoint}${path}: timed out waiting for a response`)));
    request.once("error", reject);
  });
  const chunks: Buffer[] = [];
  for await (const chunk of response) chunks.push(chunk as Buffer);
  return Buffer.concat(chunks).toString();
}
