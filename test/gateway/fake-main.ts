/**
 * A fake main thread with no store. It runs the edge and the HTTP thread, and forwards every call from either to a real
 * etcd. This lets tests compare our HTTP layer with etcd's in isolation.
 */
import { HttpThread, type ServerState } from "../../src/api/http/index.js";
import { AlarmBoard, copyOf, silentLogger } from "../../src/platform/base/index.js";
import {
  CallBatchReader,
  CallKind,
  type Edge,
  InboxBuffer,
  Mailbox,
  MetadataTag,
  replyBatch,
  ReplyBatchWriter,
  ReplyKind,
  setGatewayMailbox,
  startEdge,
} from "../../src/platform/native/index.js";
import { GrpcClient } from "../support/index.js";

const servedPaths = [
  "/etcdserverpb.KV/Range",
  "/etcdserverpb.KV/Put",
  "/etcdserverpb.KV/DeleteRange",
  "/etcdserverpb.KV/Txn",
  "/etcdserverpb.Maintenance/Alarm",
  "/etcdserverpb.Maintenance/Status",
  "/etcdserverpb.Maintenance/HashKV",
  "/etcdserverpb.Cluster/MemberList",
  "/etcdserverpb.Auth/AuthStatus",
] as const;

/** etcd's receive limit: --max-request-bytes plus 512 KiB. */
const messageBytesMax = 1_572_864 + 524_288;

interface Parts {
  readonly edge: Edge;
  readonly http: HttpThread;
  readonly grpc: GrpcClient;
  readonly mailbox: Mailbox;
  readonly alarmBoard: AlarmBoard;
}

interface FakeMainOptions {
  readonly socketPath: string;
  readonly etcdPort: number;
  readonly state: ServerState;
  /** Use Node's HTTP server even if uWebSockets.js is available. */
  readonly avoidsUws: boolean;
}

export class FakeMain {
  readonly http: HttpThread;
  /** The active alarms. In a real member, the apply thread writes them. */
  readonly alarmBoard: AlarmBoard;
  readonly port: number;
  /** The HTTP-only port. `metricsPort` serves only metrics and health checks. */
  readonly httpPort: number;
  readonly metricsPort: number;
  readonly #edge: Edge;
  readonly #grpc: GrpcClient;
  readonly #mailbox: Mailbox;

  static async start(options: FakeMainOptions): Promise<FakeMain> {
    const { socketPath, etcdPort, state, avoidsUws } = options;
    const grpc = new GrpcClient(etcdPort);
    const mailbox = new Mailbox(16 << 20);
    const alarmBoard = new AlarmBoard();
    setGatewayMailbox(mailbox.handle);
    const inbox = new InboxBuffer();
    const address = { host: "127.0.0.1", port: 0 };
    const edge = startEdge(
      {
        listeners: [
          { address, grpc: true, httpSocketPath: socketPath },
          { address, grpc: false, httpSocketPath: socketPath },
          { address, grpc: false, httpSocketPath: `${socketPath}-m` },
        ],
        methods: servedPaths.map((path) => ({ path, kind: 0 })),
        receiveBytesMax: messageBytesMax,
        maxConcurrentStreams: 2 ** 32 - 1,
      },
      () => {
        for (;;) {
          const length = inbox.receive((into) => edge.drain(into));
          if (length === 0) return;
          forward(grpc, inbox.bytes, length);
          inbox.done(length);
        }
      },
    );
    const http = new HttpThread({
      data: {
        socketPath,
        metricsSocketPath: `${socketPath}-m`,
        avoidsUws,
        logsDebug: false,
        isAudited: false,
        samplesLoad: false,
        profiling: null,
        slowAfterMs: 300,
        mailboxHandle: mailbox.handle,
        served: servedPaths,
        enableGateway: true,
        corsOrigins: ["*"],
        hostWhitelist: ["*"],
        serverVersion: "3.7.5",
        messageBytesMax,
        requestTimeoutMs: 7000,
        state,
        alarmBoard: alarmBoard.memory,
      },
      debugVars: () => "{}",
      metricsTexts: async () => ["# HELP fake_metric From main.\n# TYPE fake_metric gauge\nfake_metric 1\n"],
      profiles: async () => [],
      earlyRead: async () => [],
      onCallEnded: () => {},
      logger: silentLogger,
      onFailure: (error) => {
        throw error;
      },
    });
    await http.listening;
    // Client requests are held until the state is set.
    http.setState(state);
    return new FakeMain({ edge, http, grpc, mailbox, alarmBoard });
  }

  private constructor({ edge, http, grpc, mailbox, alarmBoard }: Parts) {
    this.#edge = edge;
    this.http = http;
    this.#grpc = grpc;
    this.#mailbox = mailbox;
    this.alarmBoard = alarmBoard;
    const [port = 0, httpPort = 0, metricsPort = 0] = edge.addresses.map((address) =>
      Number(address.split(":").at(-1)),
    );
    this.port = port;
    this.httpPort = httpPort;
    this.metricsPort = metricsPort;
  }

  async stop(): Promise<void> {
    await this.http.close();
    setGatewayMailbox(null);
    this.#mailbox.close();
    await this.#edge.close(0);
    this.#grpc.close();
  }
}

function forward(grpc: GrpcClient, bytes: Uint8Array, length: number): void {
  const reader = new CallBatchReader();
  reader.reset(bytes, length);
  while (reader.next()) {
    if (reader.kind !== CallKind.Call) continue;
    const token = reader.metadata(MetadataTag.Token);
    const message = copyOf(reader.bytes, reader.messageStart, reader.messageEnd);
    void forwardCall(grpc, reader.callId, servedPaths[reader.method]!, message, token);
  }
}

async function forwardCall(
  grpc: GrpcClient,
  callId: number,
  path: string,
  message: Uint8Array,
  token: Uint8Array | undefined,
): Promise<void> {
  const headers = token ? { authorization: Buffer.from(token).toString("latin1") } : {};
  const reply = await grpc.unary(path, message, headers);
  const writer = new ReplyBatchWriter();
  if (reply.status === 0) writer.message(callId, ReplyKind.MessageAndEnd, reply.messages[0]!);
  else writer.status(callId, reply.status, reply.message);
  replyBatch(writer.bytes, writer.length);
}
