// ChaCha20-Poly1305 (RFC 8439). Encrypted replies use it, but browsers do not provide it.
//
// This code only decrypts. Speed does not matter for one share, and the key is used once, on its own device.
// If you have a library for it (@noble/ciphers, libsodium.js), use that instead.

const rotate = (word, by) => (word << by) | (word >>> (32 - by));

/** One block of the key stream: 64 bytes. */
function block(key, counter, nonce) {
  const view = new DataView(new ArrayBuffer(64));
  const start = new Uint32Array(16);
  start.set([0x61707865, 0x3320646e, 0x79622d32, 0x6b206574]); // "expand 32-byte k"
  const words = (bytes) => Array.from({ length: bytes.length / 4 }, (_, at) => {
    return new DataView(bytes.buffer, bytes.byteOffset).getUint32(4 * at, true);
  });
  start.set(words(key), 4);
  start.set([counter, ...words(nonce)], 12);
  const state = start.slice();
  const quarter = (a, b, c, d) => {
    state[a] += state[b]; state[d] = rotate(state[d] ^ state[a], 16);
    state[c] += state[d]; state[b] = rotate(state[b] ^ state[c], 12);
    state[a] += state[b]; state[d] = rotate(state[d] ^ state[a], 8);
    state[c] += state[d]; state[b] = rotate(state[b] ^ state[c], 7);
  };
  for (let round = 0; round < 10; round += 1) {
    for (const column of [0, 1, 2, 3]) quarter(column, column + 4, column + 8, column + 12);
    for (const at of [0, 1, 2, 3]) quarter(at, 4 + ((at + 1) % 4), 8 + ((at + 2) % 4), 12 + ((at + 3) % 4));
  }
  state.forEach((word, at) => view.setUint32(4 * at, word + start[at], true));
  return new Uint8Array(view.buffer);
}

const number = (bytes) => bytes.reduceRight((sum, byte) => (sum << 8n) | BigInt(byte), 0n);

/** The tag over a message: 16 bytes. */
function poly1305(key, message) {
  const prime = (1n << 130n) - 5n;
  const r = number(key.subarray(0, 16)) & 0x0ffffffc0ffffffc0ffffffc0fffffffn;
  let sum = 0n;
  for (let at = 0; at < message.length; at += 16) {
    const part = message.subarray(at, at + 16);
    sum = ((sum + number(part) + (1n << BigInt(8 * part.length))) * r) % prime;
  }
  sum += number(key.subarray(16, 32));
  return Uint8Array.from({ length: 16 }, (_, at) => Number((sum >> BigInt(8 * at)) & 255n));
}

/** Returns the plaintext, or `undefined` if the tag (the last 16 bytes) is invalid. */
export function open(key, nonce, sealed, aad = new Uint8Array()) {
  const [ciphertext, tag] = [sealed.subarray(0, -16), sealed.subarray(-16)];
  const whole = (length) => Math.ceil(length / 16) * 16;
  const message = new Uint8Array(whole(aad.length) + whole(ciphertext.length) + 16);
  message.set(aad);
  message.set(ciphertext, whole(aad.length));
  const lengths = new DataView(message.buffer, message.length - 16);
  lengths.setUint32(0, aad.length, true);
  lengths.setUint32(8, ciphertext.length, true);
  const expected = poly1305(block(key, 0, nonce), message);
  const difference = expected.reduce((sum, byte, at) => sum | (byte ^ tag[at]), sealed.length < 16 ? 1 : 0);
  if (difference !== 0) return undefined;
  const plain = ciphertext.slice();
  for (let at = 0; at < plain.length; at += 64) {
    const stream = block(key, 1 + at / 64, nonce);
    for (let byte = at; byte < Math.min(at + 64, plain.length); byte += 1) plain[byte] ^= stream[byte - at];
  }
  return plain;
}
