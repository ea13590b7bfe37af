/** Decodes strings in HPACK's Huffman code (RFC 7541, appendix B). */
import { ProtocolError, ResetCode } from "./frames.js";

/** The code length of each byte value. The code is canonical, so the lengths determine it. */
// oxfmt-ignore
const codeLengths: readonly number[] = [
  13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28,
  28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10,
  13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5,
  6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22,
  23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20, 22, 22, 23,
  23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23, 26, 26, 20,
  19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
  20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27,
  27, 27, 26,
];
const codeBitsMax = 30;

/** For each code length, the byte values that have it, in the order of their codes. Built on first use. */
let symbolsByLength: number[][] | undefined;

function groupSymbols(): number[][] {
  const groups = Array.from({ length: codeBitsMax + 1 }, (): number[] => []);
  codeLengths.forEach((length, symbol) => groups[length]!.push(symbol));
  return groups;
}

/** Returns the decoded bytes as a Latin-1 string. Throws if the input is not a valid encoding. */
export function decodeHuffman(bytes: Uint8Array): string {
  const groups = (symbolsByLength ??= groupSymbols());
  let text = "";
  // `rank` is the distance of the bits read so far from the first code of their length.
  let rank = 0;
  let length = 0;
  for (const byte of bytes) {
    for (let shift = 7; shift >= 0; shift--) {
      rank = rank * 2 + ((byte >> shift) & 1);
      const symbols = groups[++length];
      if (symbols === undefined) throw new ProtocolError("hpack: invalid Huffman code", ResetCode.Compression);
      if (rank < symbols.length) {
        text += String.fromCharCode(symbols[rank]!);
        rank = length = 0;
      } else rank -= symbols.length;
    }
  }
  const padding = (1 << length) - 1;
  if (length > 7 || ((bytes.at(-1) ?? 0) & padding) !== padding)
    throw new ProtocolError("hpack: invalid Huffman padding", ResetCode.Compression);
  return text;
}
