/** A TCP proxy between a client and a member, which loses, delays or cuts traffic on request. */
import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Server, type Socket } from "node:net";

interface Pair {
  readonly client: Socket;
  readonly member: Socket;
  /** Set while requests are withheld from the member. */
  held: Buffer[] | null;
  losesResponses: boolean;
  /** The connection is cut after this many more bytes from the member. */
  budget: number;
}

export class ClientProxy {
  /** Everything that clients have sent, as Latin-1, if `isRecording` is set. */
  recorded = "";
  isRecording = false;
  connections = 0;
  bytesFromMember = 0;
  /** Returns the number of bytes from the member after which each new connection is cut. */
  budgetOf = (): number => Infinity;
  readonly #server: Server;
  readonly #pairs = new Set<Pair>();
  #mode: "forward" | "refuse" | "silent" = "forward";
  #trigger: { readonly text: string; fire(pair: Pair): void } | null = null;

  private constructor(port: number) {
    this.#server = createServer({ noDelay: true }, (client) => this.#accept(client, port));
  }

  static async start(memberUrl: string): Promise<ClientProxy> {
    const proxy = new ClientProxy(Number(new URL(memberUrl).port));
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    return proxy;
  }

  get endpoint(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Forwards the next request that contains `text`, but nothing from the member on that connection from then on. */
  loseResponseTo(text: string): void {
    this.#trigger = { text, fire: (pair) => (pair.losesResponses = true) };
  }

  /**
   * Withholds the next request that contains `text`, and closes the client's side of its connection. Resolves to a
   * function that delivers the request after all.
   */
  delayRequest(text: string): Promise<() => void> {
    return new Promise((resolve) => {
      const fire = (pair: Pair): void => {
        const held = (pair.held = []);
        pair.client.destroy();
        resolve(() => void pair.member.write(Buffer.concat(held)));
      };
      this.#trigger = { text, fire };
    });
  }

  /**
   * Forwards the next request that contains `text`, and withholds what the member sends from then on. Resolves to a
   * function that delivers it.
   */
  holdResponsesTo(text: string): Promise<() => void> {
    return new Promise((resolve) => {
      const fire = ({ client }: Pair): void => {
        client.cork();
        resolve(() => client.uncork());
      };
      this.#trigger = { text, fire };
    });
  }

  /** Closes all connections, except those with a withheld request. */
  cut(): void {
    for (const pair of this.#pairs) if (pair.held === null) this.#close(pair);
  }

  /** Closes all connections, and each new one, until `heal`. */
  refuse(): void {
    this.#mode = "refuse";
    this.cut();
  }

  /** Forwards nothing, not even the end of a connection, until `heal`. */
  silence(): void {
    this.#mode = "silent";
  }

  /** Drops all traffic of the existing connections, as a NAT gateway that has lost its state does. */
  forget(): void {
    for (const pair of this.#pairs) pair.held = [];
  }

  /** Like `forget`, and also stops listening, so that a balancer's health check fails. */
  hang(): void {
    this.forget();
    this.#server.close();
  }

  heal(): void {
    if (this.#mode === "silent") this.cut();
    this.#mode = "forward";
    this.budgetOf = () => Infinity;
  }

  close(): void {
    this.#server.close();
    for (const pair of this.#pairs) this.#close(pair);
  }

  #accept(client: Socket, port: number): void {
    if (this.#mode === "refuse") return void client.destroy();
    this.connections++;
    const member = connect({ port, host: "127.0.0.1", noDelay: true });
    const pair: Pair = { client, member, held: null, losesResponses: false, budget: this.budgetOf() };
    this.#pairs.add(pair);
    client.on("data", (bytes: Buffer) => this.#toMember(pair, bytes));
    member.on("data", (bytes: Buffer) => this.#toClient(pair, bytes));
    for (const socket of [client, member]) {
      socket.on("error", () => {});
      socket.once("close", () => this.#mode === "silent" || pair.held !== null || this.#close(pair));
    }
  }

  #toMember(pair: Pair, bytes: Buffer): void {
    if (this.isRecording) this.recorded += bytes.toString("latin1");
    if (this.#trigger !== null && bytes.includes(this.#trigger.text)) {
      this.#trigger.fire(pair);
      this.#trigger = null;
    }
    if (pair.held !== null) pair.held.push(bytes);
    else if (this.#mode !== "silent") pair.member.write(bytes);
  }

  #toClient(pair: Pair, bytes: Buffer): void {
    if (this.#mode === "silent" || pair.losesResponses || pair.held !== null || pair.budget <= 0) return;
    this.bytesFromMember += Math.min(bytes.length, pair.budget);
    if (bytes.length < pair.budget) pair.client.write(bytes);
    else pair.client.end(bytes.subarray(0, pair.budget));
    pair.budget -= bytes.length;
  }

  #close(pair: Pair): void {
    this.#pairs.delete(pair);
    pair.client.destroy();
    pair.member.destroy();
  }
}
