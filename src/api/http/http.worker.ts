/** Entry point of the HTTP thread. Connects its MessagePort and the addon to `HttpService`. */
import { parentPort, workerData } from "node:worker_threads";
import { assert, nameThread } from "../../platform/base/index.js";
import { addCapacityMetrics, addProcessMetrics, registry } from "../../platform/metrics/index.js";
import { gatewaySubmit, Mailbox, replyBatch } from "../../platform/native/index.js";
import type { FromHttpWorker, HttpWorkerData, ToHttpWorker } from "./http-messages.js";
import { HttpService } from "./http-service.js";
import { ReplyInbox } from "./reply-inbox.js";

assert(parentPort !== null, "http.worker runs as a worker only");
nameThread("http");
addProcessMetrics(registry);
addCapacityMetrics(registry);
const port = parentPort;
port.postMessage({ kind: "loaded" } satisfies FromHttpWorker);
const data = workerData as HttpWorkerData;
const mailbox = Mailbox.attach(data.mailboxHandle);
const service = new HttpService(data, {
  submit: gatewaySubmit,
  send: (message: FromHttpWorker) => port.postMessage(message),
  reply: replyBatch,
});

const inbox = new ReplyInbox(mailbox, (bytes, start, end) => service.receiveReplies(bytes, start, end));
mailbox.onWake(() => inbox.drain());

/**
 * Closes everything. This must run on every exit path, because Node aborts if the thread exits with open uWebSockets.js
 * sockets.
 */
function stop(): void {
  mailbox.clearWake();
  service.stop();
  port.close();
}

function fail(error: unknown): void {
  const { message, stack } = error instanceof Error ? error : new Error(String(error));
  port.postMessage({ kind: "failed", message, stack } satisfies FromHttpWorker);
  stop();
}

port.on("message", (message: ToHttpWorker) => (message.kind === "close" ? stop() : service.receive(message)));
process.on("uncaughtException", fail);
service.start().catch(fail);
