// The package's device, with a computation or a key that a test can replace.
import { _answer, _newDevice } from 'dta-client/browser';

export const newKey = () => crypto.subtle.generateKey({ name: 'ECDSA', namedCurve: 'P-256' }, false, ['sign']);

/** `compute` answers the requests of login/page/src. */
export async function enrolled(send, pin, compute) {
  const kept = await _newDevice(pin, send, compute);

  /** The message for `verify`. The second argument replaces `u`, `v`, `proof` or the signing `key`. */
  async function answer(pin, { key = kept.signer, u, ...changed } = {}) {
    // The device signs `u` and `v`, so they are replaced before that.
    async function forge(request) {
      const digits = await compute(request);
      return request.prove.y ? (changed.v ?? digits.slice(0, 96)) + digits.slice(96) : (u ?? digits);
    }
    return { ...(await _answer({ ...kept, signer: key }, pin, send, forge)), ...changed };
  }

  return { identity: kept.identity, answer, logIn: async (pin, changed) => send('verify', await answer(pin, changed)) };
}
