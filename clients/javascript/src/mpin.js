// The curve, HPKE and the text reader: the D-TA's own code, as WebAssembly. clients/wasm/src lists the requests.
import { Worker } from 'node:worker_threads';

import { MPIN_WASM } from './mpin-wasm.js';
import { digitsOf, exchange } from './wasm.js';

const module = new WebAssembly.Module(Buffer.from(MPIN_WASM, 'base64'));
const instance = new WebAssembly.Instance(module);

/**
 * Runs one request and returns the answer. Throws the reason if the request is refused.
 * @param {(string | Buffer)[]} words
 * @returns {Buffer}
 */
export function mpin(...words) {
  return bytesOf(exchange(instance, requestOf(words)));
}

/**
 * Runs one request on another thread. This is for work that would hold up the event loop: permits and pairings.
 * @param {(string | Buffer)[]} words
 * @returns {Promise<Buffer>}
 */
export async function mpinInThread(...words) {
  const request = requestOf(words);
  thread ??= new Thread();
  return bytesOf(await thread.run(request));
}

/** @type {Thread | undefined} */
let thread;

/** A worker that answers requests in their order. It keeps the process running only while it has work. */
class Thread {
  /** @type {{resolve(answer: string): void, reject(error: unknown): void}[]} */
  #waiting = [];
  // A file of its own would be missing from a server's bundle.
  #worker = new Worker(
    `const { parentPort, workerData } = require('node:worker_threads');
     const instance = new WebAssembly.Instance(workerData);
     parentPort.on('message', (request) => parentPort.postMessage((${exchange})(instance, request)));`,
    { eval: true, execArgv: [], workerData: module },
  );

  constructor() {
    this.#worker.on('message', (answer) => {
      this.#waiting.shift()?.resolve(answer);
      if (!this.#waiting.length) this.#worker.unref();
    });
    this.#worker.on('error', (error) => {
      thread = undefined;
      for (const { reject } of this.#waiting.splice(0)) reject(error);
    });
  }

  /** @param {string} request @returns {Promise<string>} */
  run(request) {
    this.#worker.ref();
    this.#worker.postMessage(request);
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }
}

/** @param {(string | Buffer)[]} words */
function requestOf(words) {
  const texts = words.map((word) => (Buffer.isBuffer(word) ? word.toString('hex') : String(word)));
  if (texts.some((text) => text.includes(' '))) throw new Error('a value has a space in it');
  return texts.join(' ');
}

/** @param {string} answer */
function bytesOf(answer) {
  const digits = digitsOf(answer);
  // Avoid Node's buffer pool, which other buffers share.
  return Buffer.alloc(digits.length / 2, digits, 'hex');
}
