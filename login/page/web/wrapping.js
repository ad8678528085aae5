// How a secret rests in the browser: under a key that the browser keeps, or under one that only a verified person gets.

/**
 * @typedef {{ key: CryptoKey, credential?: BufferSource }} TokenKey With a WebAuthn credential, the key comes from it and is never stored.
 * @typedef {{ key?: CryptoKey, credential?: BufferSource, iv: BufferSource, sealed: BufferSource }} Wrapped
 */

const AES = { name: 'AES-GCM', length: 256 };
/** @type {KeyUsage[]} */
const USES = ['encrypt', 'decrypt'];
/** Each credential has a function of its own, so all can have the same input. */
const PRF = { prf: { eval: { first: new TextEncoder().encode('dta token v1') } } };
const PRF_BYTES = 32;

/** @param {number} length */
const random = (length) => crypto.getRandomValues(new Uint8Array(length));

/** @returns {Promise<TokenKey>} */
export const plainLock = async () => ({ key: await crypto.subtle.generateKey(AES, false, USES) });

/** Whether this browser may be able to make a [personalLock]. Only its authenticator knows for sure. */
export async function mayVerifyPeople() {
  const abilities = await self.PublicKeyCredential?.getClientCapabilities?.().catch(() => undefined);
  return Boolean(self.PublicKeyCredential) && abilities?.['extension:prf'] !== false;
}

/** Fails if the person cancels, or the authenticator has no PRF. @param {string} name @returns {Promise<TokenKey>} */
export async function personalLock(name) {
  const made = await navigator.credentials.create({
    publicKey: {
      rp: { name: location.host },
      // With the id of an earlier credential, the authenticator would overwrite that one.
      user: { id: random(16), name, displayName: name },
      challenge: random(32),
      pubKeyCredParams: [-7, -8, -257].map((alg) => ({ type: 'public-key', alg })),
      authenticatorSelection: { userVerification: 'required', residentKey: 'preferred' },
      extensions: PRF,
    },
  });
  const credential = /** @type {PublicKeyCredential} */ (made);
  const { prf } = credential.getClientExtensionResults();
  if (prf?.enabled === false && !prf.results) throw new Error('the authenticator has no PRF');
  // Some authenticators compute the function only when they sign.
  return prf?.results ? derived(credential) : lockOf({ credential: credential.rawId });
}

/** @param {{ key?: CryptoKey, credential?: BufferSource }} wrapped @returns {Promise<TokenKey>} */
export async function lockOf({ key, credential: id }) {
  if (!id) return { key: /** @type {CryptoKey} */ (key) };
  const shown = await navigator.credentials.get({
    publicKey: {
      challenge: random(32),
      allowCredentials: [{ type: 'public-key', id }],
      userVerification: 'required',
      extensions: PRF,
    },
  });
  return derived(/** @type {PublicKeyCredential} */ (shown));
}

/** @param {PublicKeyCredential} credential @returns {Promise<TokenKey>} */
async function derived(credential) {
  const output = asBytes(credential.getClientExtensionResults().prf?.results?.first);
  if (output.length !== PRF_BYTES) throw new Error('the authenticator has no PRF');
  const secret = await crypto.subtle.importKey('raw', output, 'HKDF', false, ['deriveKey']);
  const how = { name: 'HKDF', hash: 'SHA-256', salt: credential.rawId, info: PRF.prf.eval.first };
  return { key: await crypto.subtle.deriveKey(how, secret, AES, false, USES), credential: credential.rawId };
}

/**
 * WebAuthn asks for a buffer. But a password manager in an extension sends its answer through JSON, and some hand over
 * what that leaves: a list of numbers, an object with the positions as keys, or base64url.
 * @param {unknown} output
 */
function asBytes(output) {
  if (typeof output === 'string')
    return Uint8Array.from(atob(output.replace(/-/g, '+').replace(/_/g, '/')), (c) => c.charCodeAt(0));
  if (ArrayBuffer.isView(output))
    return Uint8Array.from(new Uint8Array(output.buffer, output.byteOffset, output.byteLength));
  // A buffer that an extension has made is no instance of this page's ArrayBuffer.
  if (Object.prototype.toString.call(output) === '[object ArrayBuffer]')
    return new Uint8Array(/** @type {ArrayBuffer} */ (output));
  const numbers = Object.values(output ?? {});
  return Uint8Array.from(numbers.every((one) => Number.isInteger(one) && one >= 0 && one < 256) ? numbers : []);
}

/** @param {TokenKey} lock @param {BufferSource} secret @returns {Promise<Wrapped>} */
export async function wrap({ key, credential }, secret) {
  const iv = random(12);
  return {
    ...(credential ? { credential } : { key }),
    iv,
    sealed: await crypto.subtle.encrypt({ name: AES.name, iv }, key, secret),
  };
}

/** @param {TokenKey} lock @param {Wrapped} wrapped */
export const unwrap = ({ key }, { iv, sealed }) => crypto.subtle.decrypt({ name: AES.name, iv }, key, sealed);
