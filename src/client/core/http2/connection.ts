/**
 * A client's HTTP/2 connection, reduced to what gRPC needs. It replaces node:http2, whose stream objects cost several
 * times as much CPU as the rest of a call, and whose behavior differs between Node.js, Bun and Deno.
 */
import type { Socket } from "node:net";
import { errorOf, GrpcCode, type EtcdError } from "../../../proto/errors/index.js";
import { readingFailed } from "../grpc-messages.js";
import { Call, receiveWindowBytes, type CallListener, type CallOwner } from "./call.js";
import { FrameReader, type FrameHandler } from "./frame-reader.js";
import { connectionPreface, defaultWindowBytes, Flag, FrameType, FrameWriter, ResetCode, Setting } from "./frames.js";
import { pingBytes, ProtocolError, settingBytes, payloadBytesMax, windowBytesMax } from "./frames.js";
import { tableBytesMax, type ResponseStatus } from "./hpack.js";

/** The connection's window is replenished on receipt, so that a paused call does not hold up the others. */
const connectionWindowBytes = 16 << 20;
const streamIdMax = 2 ** 31 - 1;
/** The payload of the ping with which etcd and etcd-ts follow a GOAWAY frame. */
const drainPing = Buffer.of(1, 6, 1, 8, 0, 3, 3, 9);
const payloadLimitMax = 2 ** 24 - 1;

function settingsPayload(settings: readonly (readonly [id: number, value: number])[]): Buffer {
  const payload = Buffer.alloc(settings.length * settingBytes);
  settings.forEach(([id, value], i) => payload.writeUInt32BE(value, payload.writeUInt16BE(id, i * settingBytes)));
  return payload;
}

function checkSetting(id: number, value: number): void {
  const text = `invalid value ${value} of setting ${id}`;
  if (id === Setting.InitialWindowSize && value > windowBytesMax) throw new ProtocolError(text, ResetCode.FlowControl);
  if (id === Setting.MaxFrameSize && (value < payloadBytesMax || value > payloadLimitMax))
    throw new ProtocolError(text);
  // RFC 7540 allowed servers to send 1.
  if (id === Setting.EnablePush && value > 1) throw new ProtocolError(text);
}

const draining = (): EtcdError => errorOf(GrpcCode.Unavailable, "the connection is draining");

export class Connection implements CallOwner, FrameHandler {
  readonly writer: FrameWriter;
  sendWindow = defaultWindowBytes;
  readonly blocked = new Set<Call>();
  /**
   * Resolves to true when the server's SETTINGS frame arrives, or to false if the connection closes first. A TCP
   * connection alone proves nothing: the kernel accepts connections for a hung process, and a load balancer accepts
   * them for a dead one.
   */
  readonly ready: Promise<boolean>;
  /** Resolves to the reason when the connection has closed. */
  readonly closed: Promise<Error>;
  /** Total bytes received. */
  bytesRead = 0;
  readonly #socket: Socket;
  readonly #calls = new Map<number, Call>();
  /** Calls that wait for the server's limit on concurrent streams. */
  readonly #queued = new Set<Call>();
  #state: "connecting" | "open" | "draining" | "closed" = "connecting";
  #nextStreamId = 1;
  #streamsMax = Infinity;
  #streamWindowBytes = defaultWindowBytes;
  #unacknowledgedBytes = 0;
  /** The callbacks of unacknowledged pings, oldest first. */
  readonly #pings: (() => void)[] = [];
  /** Describes the error in the server's GOAWAY frame, if there was one. */
  #goAwayText = "";
  /**
   * Contrary to RFC 9113, HAProxy sends REFUSED_STREAM when it loses a server that has already received the request. A
   * refusal therefore proves nothing if the settings could be HAProxy's, until a member identifies itself by `drainPing`.
   */
  #trustsRefusals = true;
  #resolveReady!: (isReady: boolean) => void;
  #resolveClosed!: (reason: Error) => void;

  /** The socket may still be connecting. */
  constructor(socket: Socket) {
    this.#socket = socket;
    this.writer = new FrameWriter(socket);
    this.ready = new Promise((resolve) => (this.#resolveReady = resolve));
    this.closed = new Promise((resolve) => (this.#resolveClosed = resolve));
    const reader = new FrameReader(this);
    socket.on("data", (chunk: Buffer) => {
      this.bytesRead += chunk.length;
      try {
        reader.read(chunk);
      } catch (error) {
        if (error instanceof ProtocolError)
          this.writer.frame(FrameType.GoAway, 0, 0, Uint8Array.of(0, 0, 0, 0, 0, 0, 0, error.resetCode));
        this.destroy(error as Error);
      }
    });
    socket.on("error", (error) => this.destroy(error));
    for (const event of ["end", "close"]) socket.on(event, () => this.destroy(new Error("EOF")));
    socket.write(connectionPreface, "latin1");
    const settings = settingsPayload([
      [Setting.EnablePush, 0],
      [Setting.InitialWindowSize, receiveWindowBytes],
    ]);
    this.writer.frame(FrameType.Settings, 0, 0, settings);
    this.writer.numberFrame(FrameType.WindowUpdate, 0, connectionWindowBytes - defaultWindowBytes);
  }

  /** Whether new calls may be started. */
  get isUsable(): boolean {
    return this.#state === "open" || this.#state === "connecting";
  }

  get hasCalls(): boolean {
    return this.#calls.size > 0;
  }

  /** Starts a call with an encoded header block. The listener is not called before this returns. */
  call(headers: Uint8Array, listener: CallListener, responseBytesMax: number): Call {
    const call = new Call(this, headers, listener, responseBytesMax);
    if (!this.isUsable) queueMicrotask(() => call.fail(draining()));
    else if (this.#calls.size < this.#streamsMax) this.#start(call);
    else this.#queued.add(call);
    return call;
  }

  /** Sends a ping. `done` is called when it is acknowledged or the connection closes. */
  ping(done: () => void): void {
    this.#pings.push(done);
    this.writer.frame(FrameType.Ping, 0, 0, new Uint8Array(pingBytes));
  }

  /** Accepts no more calls, and closes once those in flight have ended. */
  drain(): void {
    if (!this.isUsable) return;
    this.#state = "draining";
    for (const call of this.#queued) call.fail(draining());
    this.#closeIfDrained();
  }

  /** Closes at once. Calls in flight fail with the result of `callError`. */
  destroy(reason: Error, callError = (): EtcdError => readingFailed(reason.message + this.#goAwayText)): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.writer.flush();
    this.#socket.destroy();
    this.#resolveReady(false);
    this.#resolveClosed(reason);
    for (const done of this.#pings.splice(0)) done();
    for (const call of [...this.#queued, ...this.#calls.values()]) call.fail(callError());
  }

  hasOpened(streamId: number): boolean {
    return streamId % 2 === 1 && streamId < this.#nextStreamId;
  }

  remove(call: Call): void {
    if (call.id === 0) return void this.#queued.delete(call);
    this.#calls.delete(call.id);
    if (this.blocked.size > 0) this.blocked.delete(call);
    if (this.#queued.size > 0) this.#startQueued();
    if (this.#calls.size > 0) return;
    // An idle connection does not keep the process alive.
    this.#socket.unref();
    this.#closeIfDrained();
  }

  handleData(streamId: number, data: Buffer, windowBytes: number, isLast: boolean): void {
    this.#unacknowledgedBytes += windowBytes;
    if (this.#unacknowledgedBytes >= connectionWindowBytes / 4) {
      this.writer.numberFrame(FrameType.WindowUpdate, 0, this.#unacknowledgedBytes);
      this.#unacknowledgedBytes = 0;
    }
    this.#calls.get(streamId)?.handleData(data, windowBytes, isLast);
  }

  handleHeaders(streamId: number, status: ResponseStatus, isLast: boolean): void {
    this.#calls.get(streamId)?.handleHeaders(status, isLast);
  }

  handleControl(type: number, flags: number, streamId: number, payload: Buffer): void {
    const isAck = (flags & Flag.Ack) !== 0;
    if (type === FrameType.Settings && !isAck) this.#handleSettings(payload);
    else if (type === FrameType.Ping && !isAck) this.#handlePing(payload);
    else if (type === FrameType.Ping) this.#pings.shift()?.();
    else if (type === FrameType.WindowUpdate) this.#handleWindowUpdate(streamId, payload.readUInt32BE() & 0x7fffffff);
    else if (type === FrameType.Reset) this.#handleReset(streamId, payload.readUInt32BE());
    else if (type === FrameType.GoAway) this.#handleGoAway(payload);
    else if (type === FrameType.PushPromise) throw new ProtocolError("unexpected PUSH_PROMISE");
  }

  #handlePing(payload: Buffer): void {
    this.#trustsRefusals ||= payload.equals(drainPing);
    this.writer.frame(FrameType.Ping, Flag.Ack, 0, payload);
  }

  #handleSettings(payload: Buffer): void {
    this.writer.begin(FrameType.Settings, Flag.Ack, 0, 0);
    for (let at = 0; at < payload.length; at += settingBytes) {
      const [id, value] = [payload.readUInt16BE(at), payload.readUInt32BE(at + 2)];
      checkSetting(id, value);
      if (id === Setting.HeaderTableSize && value < tableBytesMax) this.writer.owesTableSize = true;
      if (id === Setting.MaxConcurrentStreams) this.#streamsMax = value;
      if (id === Setting.EnableConnectProtocol || this.#streamsMax <= streamIdMax) this.#trustsRefusals = false;
      if (id !== Setting.InitialWindowSize) continue;
      for (const call of this.#calls.values()) call.growSendWindow(value - this.#streamWindowBytes);
      this.#streamWindowBytes = value;
    }
    this.#startQueued();
    if (this.#state !== "connecting") return;
    this.#state = "open";
    if (!this.hasCalls) this.#socket.unref();
    this.#resolveReady(true);
  }

  #handleWindowUpdate(streamId: number, bytes: number): void {
    if (bytes === 0) throw new ProtocolError("WINDOW_UPDATE without an increment");
    if (streamId !== 0) return this.#calls.get(streamId)?.growSendWindow(bytes);
    this.sendWindow += bytes;
    if (this.sendWindow > windowBytesMax) throw new ProtocolError("window overflow", ResetCode.FlowControl);
    for (const call of this.blocked) {
      if (this.sendWindow <= 0) break;
      call.flush();
    }
  }

  #handleReset(streamId: number, code: number): void {
    const error = readingFailed(`stream terminated by RST_STREAM with error code: ${code}`);
    if (code === ResetCode.RefusedStream && this.#trustsRefusals) this.#calls.get(streamId)?.refuse(error);
    else this.#calls.get(streamId)?.fail(error);
  }

  /** The server has not processed the streams after the one that the frame names, and never will. */
  #handleGoAway(payload: Buffer): void {
    const [lastStreamId, code] = [payload.readUInt32BE() & 0x7fffffff, payload.readUInt32BE(4)];
    if (code !== 0)
      this.#goAwayText = `, after GOAWAY with error code ${code} ${JSON.stringify(payload.toString("latin1", 8, 200))}`;
    this.drain();
    for (const call of this.#calls.values()) if (call.id > lastStreamId) call.refuse(draining());
  }

  #start(call: Call): void {
    const id = this.#nextStreamId;
    this.#nextStreamId += 2;
    if (this.#calls.size === 0) this.#socket.ref();
    this.#calls.set(id, call);
    call.start(id, this.#streamWindowBytes);
    if (this.#nextStreamId > streamIdMax) this.drain();
  }

  #startQueued(): void {
    for (const call of this.#queued) {
      if (this.#state !== "open" || this.#calls.size >= this.#streamsMax) return;
      this.#queued.delete(call);
      this.#start(call);
    }
  }

  #closeIfDrained(): void {
    if (this.#state === "draining" && this.#calls.size === 0) this.destroy(new Error("the connection is drained"));
  }
}
