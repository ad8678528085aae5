// Ed25519 and P-256 keys behind one interface.
import crypto from 'node:crypto';

/** @typedef {crypto.KeyObject} Key */

/** @param {string | Buffer} data */
export const sha256 = (data) => crypto.createHash('sha256').update(data).digest();

/** @param {Key} key */
const hashOf = (key) => (key.asymmetricKeyType === 'ed25519' ? null : 'sha256');

/** @param {Key} key */
export const algorithm = (key) => (hashOf(key) ? 'ecdsa-p256-sha256' : 'ed25519');

/** @param {Buffer} pem @returns {Key} */
export function privateKey(pem) {
  if (pem.includes('ENCRYPTED')) throw new Error('it is encrypted; try: openssl pkey -in FILE -out FILE.plain');
  const key = /BEGIN (EC )?PRIVATE KEY/.test(pem.toString()) ? crypto.createPrivateKey(pem) : undefined;
  if (key?.asymmetricKeyType === 'ed25519' || key?.asymmetricKeyDetails?.namedCurve === 'prime256v1') return key;
  throw new Error('expected a private Ed25519 or P-256 key as OpenSSL writes it; try: dta request new-key --out new.key');
}

/** @param {Buffer} raw @returns {Key} */
export const ed25519Key = (raw) =>
  crypto.createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x: raw.toString('base64url') } });

/**
 * A verifier key, NAME+HASH+BASE64(01 || key), or PEM for P-256.
 * @param {string} text
 * @returns {Key}
 */
export function nodeKey(text) {
  if (text.startsWith('-----BEGIN')) return crypto.createPublicKey(text);
  const [name, digest, ...encoded] = text.split('+');
  const typed = Buffer.from(encoded.join('+'), 'base64');
  if (sha256(Buffer.concat([Buffer.from(`${name}\n`), typed])).toString('hex', 0, 4) !== digest) {
    throw new Error('a node key is malformed; copy it exactly as the operators published it');
  }
  return ed25519Key(typed.subarray(1));
}

/** @param {Key} key @returns {string} */
export function keyid(key) {
  const der = (key.type === 'public' ? key : crypto.createPublicKey(key)).export({ type: 'spki', format: 'der' });
  return sha256(der).toString('base64url').slice(0, 22);
}

/** @param {Key} key @param {string} message */
export const sign = (key, message) => crypto.sign(hashOf(key), Buffer.from(message), { key, dsaEncoding: 'ieee-p1363' });

/**
 * A P-256 signature is r || s, or DER in checkpoints.
 * @param {Key} key @param {string} message @param {Buffer} signature
 */
export function hasSigned(key, message, signature) {
  const dsaEncoding = signature.length === 64 ? 'ieee-p1363' : 'der';
  return crypto.verify(hashOf(key), Buffer.from(message), { key, dsaEncoding }, signature);
}
