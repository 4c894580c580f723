// A set of texts that never forgets one, and whose memory does not grow (a Bloom filter).
//
// In return, `has` can be true for a text that was not added. That chance is below one in a billion for a million texts,
// and one in a million for two million.

const FILTER_BITS = 2 ** 26; // 8 MB
const BITS_PER_TEXT = 16;

export class TextFilter {
  #bytes;

  add(text) {
    this.#bytes ??= new Uint8Array(FILTER_BITS / 8);
    for (const bit of chooseBits(text)) this.#bytes[bit >> 3] |= 1 << (bit & 7);
  }

  has(text) {
    return this.#bytes !== undefined && chooseBits(text).every(bit => this.#bytes[bit >> 3] & (1 << (bit & 7)));
  }
}

function chooseBits(text) {
  let start = 1;
  let step = 2;
  for (let index = 0; index < text.length; index++) {
    start = mixBits(start ^ text.charCodeAt(index), 0x85ebca6b);
    step = mixBits(step + text.charCodeAt(index), 0xc2b2ae35);
  }
  const bits = [];
  for (let count = 0; count < BITS_PER_TEXT; count++) {
    bits.push(mixBits(start + count * (step | 1), 0x9e3779b1) & (FILTER_BITS - 1));
  }
  return bits;
}

function mixBits(number, oddFactor) {
  const product = Math.imul(number, oddFactor);
  return product ^ (product >>> 15);
}
