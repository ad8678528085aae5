// A device for a site's tests. It runs the browser's code in Node.js, and keeps its token and its key in memory.
import { _answer, _newDevice } from './browser.js';

// browser.js has this type too, but its declarations need the DOM's, which a server's project may lack.
/**
 * @callback Send Takes a message to the server's method that `step` names. Returns the reply, or throws the refusal.
 * @param {'enrol' | 'permit' | 'challenge' | 'verify'} step
 * @param {object} message
 * @returns {Promise<any>}
 */

/** Sends the same messages as a browser. Get one from `TestDevice.enrol`. */
export class TestDevice {
  #kept;
  #send;

  /** @private @param {import('./browser.js').Kept} kept @param {Send} send */
  constructor(kept, send) {
    this.#kept = kept;
    this.#send = send;
    this.user = kept.user;
    this.identity = kept.identity;
  }

  /**
   * Enrols a new device of the user whom the server names.
   * @param {string} pin 4 to 8 digits.
   * @param {Send} send
   */
  static async enrol(pin, send) {
    return new TestDevice(await _newDevice(pin, send), send);
  }

  /**
   * Proves the PIN to the server. Unlike a browser's sign-ins, those of a test device may overlap.
   * @param {string} pin
   * @param {Send} [send] By default, the enrolment's `send`.
   * @returns {Promise<any>} The server's reply to `verify`.
   */
  async logIn(pin, send = this.#send) {
    return send('verify', await this.answer(pin, send));
  }

  /**
   * Runs a sign-in up to its last step, and returns the message for `verify` without sending it.
   * @param {string} pin @param {Send} [send]
   * @returns {Promise<{login: string, v: string, proof: string, signature: string}>}
   */
  answer(pin, send = this.#send) {
    return _answer(this.#kept, pin, send);
  }
}

/**
 * Returns a `send` that calls a login server without HTTP, and enrols each device as `user`.
 * @param {import('./login.js').LoginServer} logins @param {string} user
 * @returns {Send}
 */
export function sendTo(logins, user) {
  return (step, message) => (step === 'enrol' ? logins.enrol(user, message) : logins[step](message));
}
