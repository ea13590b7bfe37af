/** Samples one call of the JSON gateway for load accounting. Thread: http. */
import { MetadataTag } from "../../platform/native/index.js";
import { emptyBytes } from "../../proto/index.js";
import { servedMethods } from "../grpc/methods.js";
import { summarizeResponse } from "../request-summary.js";
import { encodeSample, fieldAt, fieldsOf, Sampler } from "./sample.js";

const nameLengthMax = 128;
const samplers = servedMethods.map(() => new Sampler());

export class GatewayLoad {
  readonly #method: number;
  readonly #request: Uint8Array;
  readonly #send: (sample: Uint8Array) => void;
  #requests = 0;
  #requestBytes = 0;

  constructor(method: number, request: Uint8Array, send: (sample: Uint8Array) => void) {
    this.#method = method;
    this.#request = request;
    this.#send = send;
  }

  requested({ length }: Uint8Array): void {
    this.#requests++;
    this.#requestBytes += length;
  }

  /** Called for each response, and without one when the call ends. */
  responded(response: Uint8Array = emptyBytes): void {
    const [requests, requestBytes, responseBytes] = [this.#requests, this.#requestBytes, response.length];
    if (requests === 0 && responseBytes === 0) return;
    this.#requests = this.#requestBytes = 0;
    const weight = samplers[this.#method]!.weigh(requestBytes + responseBytes);
    if (weight === 0) return;
    const keys = keysIn(servedMethods[this.#method]!.path, response);
    this.#send(encodeSample({ weight, requests, requestBytes, responseBytes, keys, request: this.#request, response }));
  }
}

/** Returns the metadata that describes a client of the gateway. */
export function originMetadata(remote = "", userAgent = ""): { tag: number; value: Uint8Array }[] {
  return [
    { tag: MetadataTag.RemoteAddress, value: Buffer.from(remote) },
    { tag: MetadataTag.UserAgent, value: Buffer.from(userAgent.slice(0, nameLengthMax), "latin1") },
  ];
}

function keysIn(path: string, response: Uint8Array): number {
  if (path.endsWith("/Range")) return summarizeResponse(response).field4;
  if (path.endsWith("/DeleteRange")) return summarizeResponse(response).field2;
  if (!path.endsWith("/Txn")) return 0;
  return fieldsOf(response, 3).reduce(
    (sum, op) => sum + keysIn("/Range", fieldAt(op, 1)) + keysIn("/DeleteRange", fieldAt(op, 3)),
    0,
  );
}
