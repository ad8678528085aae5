// Runs the module, which has the holder's key. src/wasm_interface.rs describes its functions.

/**
 * @typedef {object} Exports
 * @property {WebAssembly.Memory} memory
 * @property {(length: number) => number} reserve
 * @property {() => number} address
 * @property {() => number} run
 */

/** @type {Exports} */
let wasm;

/** @param {number} start @param {number} length */
function memory(start, length) {
  return new Uint8Array(wasm.memory.buffer, start >>> 0, length);
}

/** @param {number} start @param {number} length */
function random(start, length) {
  crypto.getRandomValues(memory(start, length));
}

/** @param {unknown} message */
function call(message) {
  const bytes = new TextEncoder().encode(JSON.stringify(message));
  memory(wasm.reserve(bytes.length), bytes.length).set(bytes);
  // The message may have a passphrase.
  bytes.fill(0);

  const length = wasm.run();
  return JSON.parse(new TextDecoder().decode(memory(wasm.address(), length)));
}

self.onmessage = async (/** @type {MessageEvent<{ module?: BufferSource, message: unknown }>} */ { data }) => {
  try {
    if (data.module) {
      const { instance } = await WebAssembly.instantiate(data.module, { host: { random } });
      wasm = /** @type {Exports} */ (/** @type {unknown} */ (instance.exports));
    }
    self.postMessage(call(data.message));
  } catch {
    self.postMessage({ failed: true });
  }
};
