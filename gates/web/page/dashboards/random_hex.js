// Random identifiers. Browsers offer crypto.randomUUID only on HTTPS and localhost.

/** Return random bytes in hexadecimal. */
export const randomHex = byteCount =>
  Array.from(crypto.getRandomValues(new Uint8Array(byteCount)), byte => byte.toString(16).padStart(2, "0")).join("");
