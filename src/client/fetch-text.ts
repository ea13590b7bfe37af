/** Fetches text from an endpoint over HTTP, for example its /metrics. */
import type { IncomingMessage } from "node:http";
import type { TlsOptions } from "./tls-options.js";
import { loadTlsDialer } from "./load-tls-dialer.js";

const idleTimeoutMs = 5000;

/** Returns the response body. Throws if the request fails or times out. */
export async function fetchText(url: string, tls: TlsOptions | undefined): Promise<string> {
  const { get } = await import("node:http");
  const dialer = url.startsWith("https:") ? await loadTlsDialer(tls, "http/1.1") : null;
  // The dialer returns the plaintext end of its connection.
  const secure = dialer && { protocol: "http:", createConnection: () => dialer.connect(url).setTimeout(idleTimeoutMs) };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const request = get(url, { timeout: idleTimeoutMs, ...secure }, resolve);
    request.once("timeout", () => request.destroy(new Error(`${url}: timed out waiting for a response`)));
    request.once("error", reject);
  });
  const chunks: Buffer[] = [];
  for await (const chunk of response) chunks.push(chunk as Buffer);
  return Buffer.concat(chunks).toString();
}
