/** One HTTP request, with a time limit that includes the name lookup and the response body. */
import { request as httpRequest } from "node:http";
import { request as httpsRequest, type RequestOptions } from "node:https";
import { text } from "node:stream/consumers";
import { reachableLookup } from "../../platform/base/index.js";

export const timeoutMs = 5000;

export function send(options: RequestOptions, content = ""): Promise<{ status: number; body: string }> {
  const request = options.protocol === "https:" ? httpsRequest : httpRequest;
  const signal = AbortSignal.timeout(timeoutMs);
  const lookup = reachableLookup({ port: Number(options.port) }, undefined, signal);
  return new Promise((resolve, reject) => {
    // A pooled connection could lead to a pod that has been replaced.
    request({ ...options, agent: false, signal, lookup }, (response) => {
      text(response).then((body) => resolve({ status: response.statusCode ?? 0, body }), reject);
    })
      .on("error", reject)
      .end(content);
  });
}
