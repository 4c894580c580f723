// A set of the latest texts, whose memory does not grow.
//
// It has two Bloom filters. When the newer one has a million texts, it replaces the older one. So a text stays for at
// least a million other texts after it was last added. `has` can be true for a text that was not added, but however
// many texts have passed, that chance is below one in ten billion.

const FILTER_BITS = 2 ** 26; // 8 MB
const BITS_PER_TEXT = 16;
const TEXTS_PER_FILTER = 1_000_000;

export class TextFilter {
  #newer;
  #older;
  #newerCount = 0;

  add(text) {
    const bits = chooseBits(text);
    if (hasBits(this.#newer, bits)) return;
    if (this.#newerCount % TEXTS_PER_FILTER === 0) {
      this.#older = this.#newer;
      this.#newer = new Uint8Array(FILTER_BITS / 8);
      this.#newerCount = 0;
    }
    for (const bit of bits) this.#newer[bit >> 3] |= 1 << (bit & 7);
    this.#newerCount++;
  }

  has(text) {
    const bits = chooseBits(text);
    return hasBits(this.#newer, bits) || hasBits(this.#older, bits);
  }
}

function hasBits(bytes, bits) {
  return bytes !== undefined && bits.every(bit => bytes[bit >> 3] & (1 << (bit & 7)));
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
