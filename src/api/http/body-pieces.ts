/**
 * The pieces of a body on their way to the handler. Those that come before it asks for them are kept, since it may have
 * to wait until the member serves.
 * Invariant: at most `bytesMax` are kept.
 */
import { copyOf } from "../../platform/base/index.js";

/** Takes a piece, which is gone when this has returned. */
export type TakePiece = (piece: Uint8Array, isLast: boolean) => void;

export class BodyPieces {
  readonly #bytesMax: number;
  readonly #kept: { readonly piece: Uint8Array; readonly isLast: boolean }[] = [];
  #keptBytes = 0;
  #take: TakePiece | undefined;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** `take` gets the pieces that have come, and all further ones. */
  onPiece(take: TakePiece): void {
    this.#take = take;
    for (const { piece, isLast } of this.#kept.splice(0)) take(piece, isLast);
  }

  /** Hands a piece over, or keeps a copy of it. False: there is no room for that. */
  push(piece: Uint8Array, isLast: boolean): boolean {
    if (this.#take === undefined) {
      this.#keptBytes += piece.length;
      if (this.#keptBytes > this.#bytesMax) return false;
      this.#kept.push({ piece: copyOf(piece), isLast });
    } else this.#take(piece, isLast);
    return true;
  }

  /** The request is answered, or its client gone: pieces that nobody has asked for by now are dropped. */
  over(): void {
    if (this.#take === undefined) this.onPiece(() => {});
  }
}
