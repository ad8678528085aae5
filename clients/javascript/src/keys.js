// Ed25519 and P-256 keys behind one interface.
import crypto from 'node:crypto';

import { mpin } from './mpin.js';

/** @typedef {crypto.KeyObject} Key */

/** @param {string | Buffer} data */
export const sha256 = (data) => crypto.hash('sha256', data, 'buffer');

/** @param {Key} key */
const hashOf = (key) => (key.asymmetricKeyType === 'ed25519' ? null : 'sha256');

/** @param {Key} key */
export const algorithm = (key) => (hashOf(key) ? 'ecdsa-p256-sha256' : 'ed25519');

/** @param {Key | undefined} key */
const isP256 = (key) => key?.asymmetricKeyDetails?.namedCurve === 'prime256v1';

/**
 * @template T
 * @param {() => T} read
 */
function attempt(read) {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/**
 * The label and content of each block, in any text encoding. A file that is not text has none.
 * @param {Buffer} file
 */
export function pemBlocks(file) {
  const text = attempt(() => mpin('text', file).toString()) ?? '';
  const blocks = text.matchAll(/-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----/gs);
  // Avoid Node's buffer pool, which other buffers share.
  const decode = (/** @type {string} */ body) => Buffer.alloc(Buffer.byteLength(body, 'base64'), body, 'base64');
  return Array.from(blocks, ([, label, body]) => ({ label, content: decode(body.replace(/\s/g, '')) }));
}

/**
 * PKCS#8 or SEC 1, as PEM or DER; or OpenSSH.
 * @param {Buffer} file
 * @returns {Key}
 */
export function privateKey(file) {
  if (file.includes('ENCRYPTED')) throw new Error('it is encrypted; try: openssl pkey -in FILE -out FILE.plain');
  const { label, content } = pemBlocks(file).find(({ label }) => label.endsWith('PRIVATE KEY')) ?? {
    label: '',
    content: file,
  };
  const der = (/** @type {'pkcs8' | 'sec1'} */ type) =>
    attempt(() => crypto.createPrivateKey({ key: content, format: 'der', type }));
  const key = label === 'OPENSSH PRIVATE KEY' ? attempt(() => opensshKey(content)) : (der('pkcs8') ?? der('sec1'));
  if (key && (key.asymmetricKeyType === 'ed25519' || isP256(key))) return key;
  throw new Error('expected a private Ed25519 or P-256 key that is not encrypted; try: dta request new-key --out new.key');
}

/**
 * The format is in PROTOCOL.key of OpenSSH.
 * @param {Buffer} content
 */
function opensshKey(content) {
  let at = 0;
  const take = (/** @type {number} */ length) => content.subarray(at, (at += length));
  const field = () => take(take(4).readUInt32BE());
  const text = (/** @type {Buffer} */ bytes) => bytes.toString('base64url');
  const [magic, cipher] = [take(15), field(), field(), field(), take(4), field()];
  if (String(magic) !== 'openssh-key-v1\0' || String(cipher) !== 'none') return undefined;
  // The length of the private part, and its two check numbers.
  take(12);
  const type = String(field());
  if (type === 'ssh-ed25519') {
    const key = { kty: 'OKP', crv: 'Ed25519', x: text(field()), d: text(field().subarray(0, 32)) };
    return crypto.createPrivateKey({ format: 'jwk', key });
  }
  if (type !== 'ecdsa-sha2-nistp256') return undefined;
  const [, point, scalar] = [field(), field(), field()];
  const key = {
    kty: 'EC',
    crv: 'P-256',
    x: text(point.subarray(1, 33)),
    y: text(point.subarray(33)),
    d: text(scalar.subarray(-32)),
  };
  return crypto.createPrivateKey({ format: 'jwk', key });
}

/** @param {Buffer} raw @returns {Key} */
export const ed25519Key = (raw) =>
  crypto.createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x: raw.toString('base64url') } });

/**
 * NAME+HASH+BASE64(01 || key)
 * @param {string} text
 * @returns {Key}
 */
export function verifierKey(text) {
  const [name, digest, ...encoded] = text.split('+');
  const typed = Buffer.from(encoded.join('+'), 'base64');
  if (typed[0] !== 1 || sha256(Buffer.concat([Buffer.from(`${name}\n`), typed])).toString('hex', 0, 4) !== digest) {
    throw new Error('expected a verifier key; copy it exactly as the operators published it');
  }
  return ed25519Key(typed.subarray(1));
}

/** @param {string} pem @returns {Key} */
export function p256Key(pem) {
  const key = pem.includes('BEGIN PUBLIC KEY') ? attempt(() => crypto.createPublicKey(pem)) : undefined;
  if (key && isP256(key)) return key;
  throw new Error('expected a P-256 key as PEM; copy it exactly as the operators published it');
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
