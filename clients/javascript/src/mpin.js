// The curve, HPKE and the text reader: the D-TA's own code, as WebAssembly. clients/wasm/src lists the requests.
import { readFileSync } from 'node:fs';

const module = new WebAssembly.Module(readFileSync(new URL('mpin.wasm', import.meta.url)));
const { memory, reserve, run, address } =
  /** @type {{memory: WebAssembly.Memory, reserve(length: number): number, run(): number, address(): number}} */ (
    new WebAssembly.Instance(module).exports
  );

/**
 * Runs one request and returns the answer. Throws the reason if the request is refused.
 * @param {(string | Buffer)[]} words
 * @returns {Buffer}
 */
export function mpin(...words) {
  const texts = words.map((word) => (Buffer.isBuffer(word) ? word.toString('hex') : String(word)));
  if (texts.some((text) => text.includes(' '))) throw new Error('a value has a space in it');
  const request = Buffer.from(texts.join(' '));
  // Each call may grow the memory, so `memory.buffer` is read after it.
  const start = reserve(request.length);
  request.copy(new Uint8Array(memory.buffer), start);
  const length = run();
  const answer = Buffer.from(memory.buffer, address(), length).toString();
  reserve(0);
  if (!answer.startsWith('ok ')) throw new Error(answer.slice(3));
  // Avoid Node's buffer pool, which other buffers share.
  return Buffer.alloc((answer.length - 3) / 2, answer.slice(3), 'hex');
}
