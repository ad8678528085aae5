// How a login server waits for the D-TAs.
import { DtaError, Unavailable } from './errors.js';

/** How long a worker's start, or a sign-in, waits for the server share. */
const PATIENCE_MS = 5000;

/**
 * Whether a call succeeds or fails within `ms`. It continues in any case.
 * @param {Promise<unknown>} call @param {number} ms
 * @returns {Promise<boolean>}
 */
export function endsWithin(call, ms) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms, false);
    const end = () => {
      clearTimeout(timer);
      resolve(true);
    };
    call.then(end, end);
  });
}

/** Holds a server share in memory, and asks the D-TAs for it whenever it is needed and missing. */
export class ServerShare {
  #ask;
  #dtas;
  /** @type {Buffer | undefined} */
  #share;
  /** @type {Promise<Buffer> | undefined} */
  #attempt;

  /** @param {() => Promise<Buffer>} ask @param {string} dtas */
  constructor(ask, dtas) {
    this.#ask = ask;
    this.#dtas = dtas;
  }

  /** Waits as long as customer.toml allows, and throws the D-TA's own error. */
  async fetch() {
    this.#share = await this.#ask();
    return this.#share;
  }

  /** Throws `Unavailable` unless the share is here within a few seconds. */
  async get() {
    return this.#share ?? (this.#attempt ??= this.#fetchInTime());
  }

  async #fetchInTime() {
    const call = this.fetch().finally(() => (this.#attempt = undefined));
    if (!(await endsWithin(call, PATIENCE_MS))) {
      throw new Unavailable(this.#dtas, 'this worker has no server share yet: no answer in time');
    }

    return call.catch((cause) => {
      if (!(cause instanceof DtaError)) throw cause;
      const why = cause.message.replace(`D-TA ${cause.dta}: `, '');
      throw Object.assign(new Unavailable(cause.dta, `this worker has no server share yet: ${why}`), { cause });
    });
  }
}
