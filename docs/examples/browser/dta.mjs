// The device's side: redeems a ticket for a client share at a D-TA, and verifies the reply.
//
// For browsers (Chrome 137, Firefox 130, Safari 17 or newer) and Node.js 26 or newer: WebCrypto, and chacha20poly1305.mjs.
// It does not check `proof` or add shares, which needs BLS12-381. docs/reference/building/clients.md says what is left to do.

import { open } from './chacha20poly1305.mjs';

const { subtle } = globalThis.crypto;
const WINDOW = 65; // seconds by which a reply's time may differ from ours
const TRIES = 3; // the D-TA accepts the same request up to 8 times

const text = (string) => new TextEncoder().encode(string);
const hex = (bytes) => Array.from(new Uint8Array(bytes), (byte) => byte.toString(16).padStart(2, '0')).join('');
const fromHex = (string) => Uint8Array.from(string.match(/../g) ?? [], (pair) => parseInt(pair, 16));
const base64 = (bytes) => btoa(String.fromCharCode(...new Uint8Array(bytes)));
const fromBase64 = (string) => Uint8Array.from(atob(string), (letter) => letter.charCodeAt(0));
const join = (...parts) => Uint8Array.from(parts.flatMap((part) => [...part]));
const sha256 = async (...parts) => new Uint8Array(await subtle.digest('SHA-256', join(...parts)));

/** A reply that failed verification. */
export class Unbelievable extends Error {}

/** A refusal that the D-TA signed. `problem` is the problem document. */
export class Refused extends Error {
  constructor(problem) {
    super(`${problem.title}: ${problem.detail}`);
    this.problem = problem;
  }
}

/** A key pair for this enrolment. The private half never leaves the browser, not even to this script. */
export async function newDeviceKey() {
  const pair = await subtle.generateKey('X25519', false, ['deriveBits']);
  return { ...pair, recipient: hex(await subtle.exportKey('raw', pair.publicKey)) };
}

/** The device's identity, as D-TAs see it. */
export const identityOf = async (mpinId) => hex(await sha256(text(mpinId)));

/**
 * Fetches the client share from one D-TA: `share`, `key`, `commitment`, `proof`.
 *
 * `dta` holds the D-TA's address, its pins and the ticket: `url`, `authority`, `node_key`, `key`,
 * `commitment`, `ticket`.
 */
export async function redeem(dta, device, identity) {
  const path = '/v1/client-shares';
  const body = JSON.stringify({ identity, key: dta.key, proof: true, recipient: device.recipient });
  const headers = { authorization: `DTA-Ticket ${dta.ticket}`, 'content-type': 'application/json' };
  const responseKey = await askResponseKey(dta);
  const reply = await send(dta, path, { method: 'POST', headers, body });
  const digest = await sha256(text(dta.ticket), text(body));
  await verifyReply(reply, responseKey, 'POST', path, digest);
  const document = JSON.parse(new TextDecoder().decode(reply.body));
  if (reply.status !== 200) throw new Refused(document);
  const opened = JSON.parse(new TextDecoder().decode(await openSealed(document, device, dta.authority, digest)));
  if (opened.key !== dta.key || opened.commitment !== dta.commitment) {
    throw new Unbelievable('the share is not from the pinned master key');
  }
  if (opened.part) throw new Unbelievable('the share is from a member of a group, and must not be added');
  return opened;
}

/** Sends a request, and repeats it if there is no answer or the D-TA fails. */
async function send(dta, path, request) {
  for (let tries = 1; ; tries += 1) {
    try {
      // Send no cookies to a D-TA, and keep shares out of caches.
      const answer = await fetch(dta.url + path, { ...request, cache: 'no-store', credentials: 'omit', redirect: 'error' });
      const body = new Uint8Array(await answer.arrayBuffer());
      if (answer.status < 500 || tries === TRIES) return { status: answer.status, fields: answer.headers, body };
    } catch (error) {
      // The browser hides the cause: either there is no connection, or the D-TA does not allow this page's origin.
      if (tries === TRIES) throw new Error(`${dta.url} gave this page no answer`, { cause: error });
    }
    await new Promise((resolve) => setTimeout(resolve, 250 * 2 ** tries));
  }
}

// --- Verifying a reply (docs/specification/api.md) --------------------------------------------------------------

/** The key that signs replies: certified by the pinned node key, and no older than one seen before. */
async function askResponseKey(dta) {
  const reply = await send(dta, '/v1/authority', { method: 'GET' });
  const document = JSON.parse(new TextDecoder().decode(reply.body));
  if (reply.status !== 200) throw new Unbelievable(`unverified refusal: ${document.title}: ${document.detail}`);
  const { statement, signature } = document.response_key;
  const sorted = JSON.stringify(statement, Object.keys(statement).sort());
  await verify(await nodeKey(dta.node_key), text(`dta response key v1\n${sorted}`), fromHex(signature));
  if (statement.v !== 1 || statement.authority !== dta.authority) {
    throw new Unbelievable('the response key is certified for another D-TA');
  }
  const raw = fromHex(statement.public_key);
  await verifyReply(reply, raw, 'GET', '/v1/authority');
  const [memory, name] = [globalThis.localStorage, `dta-${dta.authority}`];
  if (Number(memory?.getItem(name) ?? 0) > statement.created) throw new Unbelievable('its response key is older than one seen before');
  memory?.setItem(name, statement.created);
  return raw;
}

const ed25519 = async (raw) => ({ name: 'Ed25519', key: await subtle.importKey('raw', raw, 'Ed25519', false, ['verify']) });

/** `node_key` of customer.toml, a verifier key, or `node_key_p256`, a PEM. */
async function nodeKey(pin) {
  if (!pin.includes('BEGIN PUBLIC KEY')) return ed25519(fromBase64(pin.trim().split('+').slice(2).join('+')).subarray(1));
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
  const der = fromBase64(pin.replace(/-----.*?-----|\s/g, ''));
  return { ...algorithm, key: await subtle.importKey('spki', der, algorithm, false, ['verify']) };
}

async function verify(by, message, signature) {
  if (!(await subtle.verify(by, by.key, signature, message))) throw new Unbelievable('a signature is invalid');
}

/** Accepts a reply only if the response key signed it for this request. */
async function verifyReply(reply, responseKey, method, path, ticketDigest) {
  const field = (name) => reply.fields.get(name) ?? '';
  const components = [
    ['"@status"', reply.status],
    ['"content-digest"', `sha-256=:${base64(await sha256(reply.body))}:`],
    ['"content-type"', field('content-type')],
    ['"dta-checkpoint"', field('dta-checkpoint')],
    ['"@method";req', method],
    ['"@path";req', path],
  ];
  if (ticketDigest) components.push(['"dta-ticket-digest"', `sha-256=:${base64(ticketDigest)}:`]);
  const spki = join(fromHex('302a300506032b6570032100'), responseKey);
  const keyid = base64(await sha256(spki)).replaceAll('+', '-').replaceAll('/', '_').slice(0, 22);
  const created = /;created=([0-9]{1,15});/.exec(field('signature-input'))?.[1];
  const covered = components.map(([name]) => name).join(' ');
  const parameters = `(${covered});created=${created};keyid="${keyid}";alg="ed25519";tag="dta-v1-response"`;
  const signature = /^dta=:([A-Za-z0-9+/=]+):$/.exec(field('signature'));
  if (field('signature-input') !== `dta=${parameters}` || signature === null) {
    throw new Unbelievable(`the D-TA did not sign this reply, which has status ${reply.status}${claim(reply)}`);
  }
  const base = [...components, ['"@signature-params"', parameters]].map(([name, value]) => `${name}: ${value}`).join('\n');
  await verify(await ed25519(responseKey), text(base), fromBase64(signature[1]));
  if (Math.abs(created - Date.now() / 1000) > WINDOW) throw new Unbelievable('the reply is too old or too new; check the clock');
}

/** The text of an unverified refusal. Omits anything that might contain a share. */
function claim({ status, body }) {
  if (status < 400) return '';
  try {
    const { title, detail } = JSON.parse(new TextDecoder().decode(body));
    return `: ${title}, ${detail}`;
  } catch {
    return '';
  }
}

// --- Encrypted replies: HPKE (RFC 9180), base mode, X25519, HKDF-SHA256, ChaCha20-Poly1305 -----------

const KEM = join(text('KEM'), [0, 0x20]);
const HPKE = join(text('HPKE'), [0, 0x20, 0, 1, 0, 3]);

async function hmac(key, ...parts) {
  const imported = await subtle.importKey('raw', key, { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
  return new Uint8Array(await subtle.sign('HMAC', imported, join(...parts)));
}
const extract = (salt, suite, label, input) =>
  hmac(salt.length ? salt : new Uint8Array(32), text('HPKE-v1'), suite, text(label), input);
// One block of HKDF is enough for up to 32 bytes.
const expand = async (key, suite, label, info, length) =>
  (await hmac(key, [0, length], text('HPKE-v1'), suite, text(label), info, [1])).slice(0, length);

/** Opens a reply that is sealed to this device and answers the request with this digest. */
export async function openSealed(sealed, device, authority, digest) {
  if (Object.keys(sealed).sort().join() !== 'ciphertext,enc') throw new Unbelievable('the reply is not sealed');
  const enc = fromHex(sealed.enc);
  const from = await subtle.importKey('raw', enc, 'X25519', false, []);
  const dh = new Uint8Array(await subtle.deriveBits({ name: 'X25519', public: from }, device.privateKey, 256));
  const kemContext = join(enc, fromHex(device.recipient));
  const shared = await expand(await extract([], KEM, 'eae_prk', dh), KEM, 'shared_secret', kemContext, 32);
  const info = join(text('dta reply v1'), fromHex(authority), digest);
  const context = join([0], await extract([], HPKE, 'psk_id_hash', []), await extract([], HPKE, 'info_hash', info));
  const secret = await extract(shared, HPKE, 'secret', []);
  const key = await expand(secret, HPKE, 'key', context, 32);
  const opened = open(key, await expand(secret, HPKE, 'base_nonce', context, 12), fromHex(sealed.ciphertext));
  if (opened === undefined) throw new Unbelievable('the sealed reply does not open');
  return opened;
}
