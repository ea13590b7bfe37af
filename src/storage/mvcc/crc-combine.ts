/**
 * Computes the CRC-32C of two concatenated byte strings from their CRCs, without the bytes.
 *
 * A CRC is a polynomial modulo the generator polynomial, with the coefficient of x^0 in the highest bit. Appending n
 * bytes multiplies it by x^(8n), and adds their own CRC.
 */
const generator = 0x82f63b78;
const one = 0x8000_0000;
const xToThe8th = one >>> 8;

function multiply(a: number, b: number): number {
  let product = 0;
  for (; a !== 0; a <<= 1) {
    product ^= (a >> 31) & b;
    b = (b >>> 1) ^ (-(b & 1) & generator);
  }
  return product;
}

/** Element 256 × i + digit is x^(8n) for n = digit × 256^i. */
const factors = new Int32Array(4 * 256);
for (let row = 0, base = xToThe8th; row < factors.length; row += 256) {
  factors[row] = one;
  for (let digit = 1; digit < 256; digit++) factors[row + digit] = multiply(factors[row + digit - 1]!, base);
  base = multiply(factors[row + 255]!, base);
}

export function combineCrcs(first: number, second: number, secondBytes: number): number {
  let crc = first;
  for (let row = 0, rest = secondBytes; rest > 0; row += 256, rest >>>= 8)
    crc = multiply(factors[row + (rest & 255)]!, crc);
  return (crc ^ second) >>> 0;
}
