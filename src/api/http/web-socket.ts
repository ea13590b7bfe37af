/**
 * The JSON gateway over WebSocket, compatible with etcd's WebSocket proxy. A socket represents one POST to the path
 * with which it was opened. The client's messages form the request body, and each line of the response is one text
 * message. When the response ends, the connection is closed without a closing handshake. If the client closes it, the
 * call is canceled.
 *
 * The token is passed in the subprotocol list ("Bearer, <token>") or in the "token" cookie. A method with a single
 * request uses the first JSON object, whereas etcd's proxy waits forever for the end of the body. There are no pings
 * and no idle timeout.
 */
import { copyOf } from "../../platform/base/index.js";
import { BodyChunks, type ChunkHandler } from "./body-chunks.js";
import type { BodySink, BodyUse, HttpRequest, HttpResponse, StreamBody } from "./exchange.js";
import { JsonStream } from "./json-stream.js";
import type { UnsentBytes } from "./unsent-bytes.js";
import { UnsentMessages } from "./unsent-messages.js";
import type { UwsWebSocket, UwsWebSocketBehavior } from "./uws.js";

/** The headers of the upgrade request that the router checks again. All others are dropped. */
const forwardedHeaders: ReadonlySet<string> = new Set(["host", "origin"]);
const lineEnd = 0x0a;
/**
 * A larger message is sent in fragments, at the client's pace. uWebSockets.js would copy all of it, and copy the rest
 * again and again while the client reads.
 */
const fragmentBytesMax = 256 << 10;

/** The state attached to a socket. */
export interface SocketData {
  /** The upgrade request that opened the socket. */
  readonly head: HttpRequest;
  /** How the handler consumes the messages. */
  readonly bodyUse: BodyUse;
  exchange?: SocketExchange;
}

interface WebSocketOptions {
  readonly handle: (request: HttpRequest) => Promise<HttpResponse | undefined>;
  /** Maximum size of a WebSocket message, and of a request. */
  readonly bodyBytesMax: number;
  readonly unsent: UnsentBytes;
}

/** Returns the uWebSockets.js settings and handlers for the gateway's sockets, except for the upgrade handler. */
export function webSocketBehavior(options: WebSocketOptions): UwsWebSocketBehavior<SocketData> {
  const { handle, bodyBytesMax } = options;
  return {
    maxPayloadLength: bodyBytesMax,
    idleTimeout: 0,
    maxBackpressure: 0,
    sendPingsAutomatically: false,
    open: (socket) => {
      const data = socket.getUserData();
      data.exchange = new SocketExchange(socket, data, options);
      data.exchange.run(handle);
    },
    message: (socket, message) => socket.getUserData().exchange?.feed(new Uint8Array(message)),
    drain: (socket) => socket.getUserData().exchange?.drained(),
    close: (socket) => socket.getUserData().exchange?.closed(),
  };
}

/** The HTTP request that a WebSocket represents, and its response. */
class SocketExchange implements HttpRequest {
  readonly method = "POST";
  readonly path: string;
  readonly query: string;
  body: Uint8Array = new Uint8Array(0);
  readonly #socket: UwsWebSocket<SocketData>;
  readonly #data: SocketData;
  readonly #bodyBytesMax: number;
  readonly #chunks: BodyChunks;
  readonly #unsent: UnsentMessages;
  /** The lines that the socket does not have completely yet. It has the first `#offset` bytes of the first one. */
  readonly #waiting: Uint8Array[] = [];
  #offset = 0;
  #waitingBytes = 0;
  #isDisconnected = false;
  #closesWhenDrained = false;
  readonly #disconnectCallbacks: (() => void)[] = [];
  #onDrain: () => void = () => {};

  constructor(socket: UwsWebSocket<SocketData>, data: SocketData, { bodyBytesMax, unsent }: WebSocketOptions) {
    this.#unsent = new UnsentMessages(unsent, () => socket.close());
    this.#socket = socket;
    this.#data = data;
    this.#bodyBytesMax = bodyBytesMax;
    this.#chunks = new BodyChunks(bodyBytesMax);
    this.path = data.head.path;
    this.query = data.head.query;
  }

  /** Runs the handler: immediately or, for a method with a single request, once that request has arrived. */
  run(handle: WebSocketOptions["handle"]): void {
    const runHandler = async (): Promise<void> => {
      const response = await handle(this);
      if (response !== undefined) this.#respond(response);
    };
    if (this.#data.bodyUse !== "whole") return void runHandler();
    let isStarted = false;
    const startWithBody = (body: Uint8Array): void => {
      if (isStarted) return;
      isStarted = true;
      this.body = body;
      void runHandler();
    };
    const objects = new JsonStream(this.#bodyBytesMax, startWithBody);
    this.onBody((chunk) => {
      objects.push(chunk);
      // Pass anything that is not an object to the decoder, which rejects it.
      if (objects.state !== "open") startWithBody(copyOf(chunk));
    });
  }

  header(name: string): string {
    const { head } = this.#data;
    if (name === "authorization") return tokenOf(head);
    // A certificate's common name does not prevent a call over WebSocket.
    if (name === "tls") return head.header(name) && "unnamed";
    return forwardedHeaders.has(name) ? head.header(name) : "";
  }

  onBody(handler: ChunkHandler): void {
    this.#chunks.onChunk(handler);
  }

  onDisconnect(callback: () => void): void {
    if (this.#isDisconnected) callback();
    else this.#disconnectCallbacks.push(callback);
  }

  /** Called for each message from the client. */
  feed(message: Uint8Array): void {
    if (!this.#chunks.push(message, false)) this.#socket.close();
  }

  /** Called when buffered data has been sent to the client. */
  drained(): void {
    if (!this.#pollDrained()) return;
    if (this.#closesWhenDrained) this.#socket.close();
    else this.#onDrain();
  }

  closed(): void {
    this.#isDisconnected = true;
    this.#waiting.length = 0;
    this.#unsent.abandon();
    this.#chunks.discardIfUnread();
    for (const callback of this.#disconnectCallbacks.splice(0)) callback();
  }

  #respond({ body }: HttpResponse): void {
    if (this.#isDisconnected) return;
    const sink: BodySink = {
      write: (line) => this.#send(line),
      onDrain: (callback) => (this.#onDrain = callback),
      end: () => this.#close(),
    };
    (typeof body === "function" ? body : wholeBody(body))(sink);
    this.#chunks.discardIfUnread();
  }

  #send(line: Uint8Array): boolean {
    if (this.#isDisconnected) return true;
    this.#waiting.push(line);
    this.#waitingBytes += line.length;
    this.#unsent.add(line);
    return this.#pollDrained();
  }

  /** Passes the first waiting line to the socket, or its next fragment. */
  #sendNext(): void {
    const [socket, line, start] = [this.#socket, this.#waiting[0]!, this.#offset];
    const textBytes = line.at(-1) === lineEnd ? line.length - 1 : line.length;
    const end = Math.min(textBytes, start + fragmentBytesMax);
    const [bytes, isLast] = [line.subarray(start, end), end === textBytes];
    this.#waitingBytes -= (isLast ? line.length : end) - start;
    this.#offset = isLast ? 0 : end;
    if (isLast) this.#waiting.shift();
    // The sockets negotiate no compression. Requesting it avoids a shortcut for large messages, in which older versions
    // of uWebSockets.js lose bytes if the socket accepts only a part.
    if (start === 0 && isLast) socket.send(bytes, false, true);
    else if (start === 0) socket.sendFirstFragment(bytes, false, true);
    else if (isLast) socket.sendLastFragment(bytes, true);
    else socket.sendFragment(bytes, true);
  }

  /** Sends what the socket has room for, accounts for what it has sent, and returns whether that is everything. */
  #pollDrained(): boolean {
    while (this.#waiting.length > 0 && this.#socket.getBufferedAmount() < fragmentBytesMax) this.#sendNext();
    const buffered = this.#socket.getBufferedAmount() + this.#waitingBytes;
    // The socket also counts the headers of frames.
    this.#unsent.sent(Math.max(0, this.#unsent.bytes - buffered));
    return buffered === 0;
  }

  /**
   * Closes the socket, but not from within one of its callbacks: data sent there is flushed only afterwards, and would
   * be lost.
   */
  #close(): void {
    setImmediate(() => {
      if (this.#isDisconnected) return;
      if (this.#pollDrained()) this.#socket.close();
      else this.#closesWhenDrained = true;
    });
  }
}

/** Converts a complete body to a stream with one message per line. */
function wholeBody(body: Uint8Array | string): StreamBody {
  return (sink) => {
    // A body in bytes is one line of JSON, and may be large.
    if (typeof body !== "string") sink.write(body);
    else for (const line of body.split("\n")) if (line !== "") sink.write(Buffer.from(line));
    sink.end();
  };
}

/** Returns the Authorization header for a socket's request, derived from its cookie or subprotocols. */
function tokenOf(head: HttpRequest): string {
  const cookie = /(?:^|;\s*)token=("?)([^;]*)\1(?:;|$)/.exec(head.header("cookie"));
  if (cookie !== null) return `Bearer ${cookie[2]}`;
  const protocols = head.header("sec-websocket-protocol");
  const at = protocols.indexOf("Bearer,");
  return at < 0 ? "" : `Bearer ${protocols.slice(at + "Bearer,".length).replace(/^ +| +$/g, "")}`;
}

/** Returns true if the request is a WebSocket upgrade, by the rules of gorilla/websocket. */
export function isWebSocketUpgrade(request: HttpRequest): boolean {
  return hasToken(request.header("connection"), "upgrade") && hasToken(request.header("upgrade"), "websocket");
}

function hasToken(header: string, token: string): boolean {
  return header.split(",").some((part) => part.trim().toLowerCase() === token);
}

/** Returns the HTTP status with which to reject an invalid WebSocket handshake, or undefined if it is valid. */
export function webSocketErrorStatus(request: HttpRequest): 400 | 405 | undefined {
  if (request.method !== "GET") return 405;
  if (!hasToken(request.header("sec-websocket-version"), "13")) return 400;
  return isKey(request.header("sec-websocket-key")) ? undefined : 400;
}

/** Returns true if the key is 16 bytes in base64. */
function isKey(key: string): boolean {
  return /^[A-Za-z0-9+/]{22}==$/.test(key);
}
