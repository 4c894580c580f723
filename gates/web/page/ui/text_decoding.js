// Decoding of text files as people save them.

/** Decode an ArrayBuffer as UTF-16 if it has that byte order mark, otherwise as UTF-8, and as Windows-1252 if that fails. */
export function decodeText(bytes) {
  const bomEncoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[new Uint8Array(bytes.slice(0, 2)).join()];
  try {
    return new TextDecoder(bomEncoding ?? "utf-8", { fatal: true }).decode(bytes);
  } catch {
    return new TextDecoder("windows-1252").decode(bytes);
  }
}
