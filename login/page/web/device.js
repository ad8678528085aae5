// This browser as an M-Pin device: what it stores, and what it sends to the portal. The PIN and the token never leave it.

/**
 * @typedef {object} Local What is stored for one user.
 * @property {string} user
 * @property {string} name
 * @property {string} identity
 * @property {number} digits
 * @property {{ mpin_id: string, public_key: string }} device
 * @property {CryptoKey} signer
 * @property {{ key: CryptoKey, iv: BufferSource, sealed: BufferSource }} token
 * @property {Local} [previous] This user's device before. It stays until the verifier has ended it.
 *
 * @typedef {{ identity: string, label: string, state: string, descends_from: ?string, enrolled_at: number, last_login: number }} Device
 * @typedef {{ user: string, name: string, label: ?string, pin_digits: number }} Invited
 * @typedef {{ to: string, request?: ?string, devices?: string[], lost?: boolean }} Purpose
 * @typedef {{ name: string, wrong: number, new_devices: Device[], redirect: ?string, onward: ?string, code: string, qr?: string[] }} Accepted
 * @typedef {{ memory: WebAssembly.Memory, reserve(length: number): number, run(): number, address(): number }} Library
 */

/** The message is an error code, which login/page/words maps to a text. */
export class Refusal extends Error {
  /** @param {string} code @param {number} [left] */
  constructor(code, left = 0) {
    super(code);
    this.left = left;
  }
}

/** @param {string} name @param {object} body @returns {Promise<any>} */
export async function call(name, body) {
  const options = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  const answer = await fetch(`/api/${name}`, options)
    .then((reply) => reply.json())
    .catch(() => ({ error: 'offline' }));
  if (answer?.error) throw new Refusal(answer.used ? 'used-code' : answer.error, answer.left);
  return answer;
}

/** @returns {Promise<Local[]>} */
export const locals = () => store('readonly', (all) => all.getAll());

/** @param {Local} local */
export const forget = (local) => store('readwrite', (all) => all.delete(local.user));

/** @param {Local} local */
const keep = (local) => store('readwrite', (all) => all.put(local));

/** @param {string} code @param {Invited} invited @param {string} label @param {string} pin @returns {Promise<Local>} */
export async function enrol(code, invited, label, pin) {
  const { subtle } = crypto;
  const pair = await subtle.generateKey({ name: 'ECDSA', namedCurve: 'P-256' }, false, ['sign']);
  const device = { mpin_id: invited.user + random(16), public_key: hex(await subtle.exportKey('raw', pair.publicKey)) };
  const identity = hex(await subtle.digest('SHA-256', bytes(device.mpin_id + device.public_key)));
  const seed = random(32);
  const shares = await call('enrol', { code, device, label, recipient: await compute({ recipient: { seed } }) });
  const token = bytes(await compute({ token: { seed, shares, identity, pin } }));

  const key = await subtle.generateKey({ name: 'AES-GCM', length: 256 }, false, ['encrypt', 'decrypt']);
  const iv = bytes(random(12));
  const sealed = await subtle.encrypt({ name: 'AES-GCM', iv }, key, token);
  const { user, name } = invited;
  const before = (await locals()).find((one) => one.user === user);
  // One that has never logged in is replaced by this enrolment, and the one before it still has to end.
  const previous = before?.previous ?? before;
  const local = { user, name, identity, digits: pin.length, device, signer: pair.privateKey, token: { key, iv, sealed }, previous };
  await keep(local);
  void navigator.storage?.persist?.();
  return local;
}

/** Goes back to the device before, if the new one never got to end it. @param {Local} local */
export async function fallBack({ previous }) {
  if (previous) await keep(previous);
  return previous;
}

/** A device's first login also ends the one that it replaces. @param {Local} local @param {string} pin @param {Purpose} purpose */
export async function logIn(local, pin, purpose) {
  const { previous, name } = local;
  const ending = previous && prove(local, pin, { to: 'remove', devices: [previous.identity], lost: false });
  // It is malformed if the verifier does not know that device.
  const first = await ending?.catch((error) => (error.message === 'malformed' ? undefined : Promise.reject(error)));
  if (previous) await keep(Object.assign(local, { previous: undefined }));
  const accepted = await prove(local, pin, purpose);
  if (name !== accepted.name) await keep(Object.assign(local, { name: accepted.name }));
  return first ? { ...accepted, redirect: first.redirect, wrong: first.wrong, new_devices: first.new_devices } : accepted;
}

/** @param {Local} local @param {string} pin @param {Purpose} purpose @returns {Promise<Accepted>} */
async function prove({ device, identity, signer, token: { key, iv, sealed } }, pin, purpose) {
  const permit = await call('permit', device);
  const token = hex(await crypto.subtle.decrypt({ name: 'AES-GCM', iv }, key, sealed));
  const factors = { identity, token, pin, permit, x: random(64) };
  const u = await compute({ prove: factors });
  const { login, y, takes_proof } = await call('begin', { device, purpose, day: permit?.day, u });
  const answer = await compute({ prove: { ...factors, y, login } });
  const [v, proof] = [answer.slice(0, u.length), answer.slice(u.length)];
  const signed = new TextEncoder().encode(['dta login v1', login, identity, u, y, v].join('\n'));
  const signature = hex(await crypto.subtle.sign({ name: 'ECDSA', hash: 'SHA-256' }, signer, signed));
  return call('finish', { login, v, signature, ...(takes_proof && { proof }) });
}

/** @type {WebAssembly.Module | undefined} */
let compiled;

/** Fetches the library, which must have the hash that the page names. */
export async function prepare() {
  if (!crypto.subtle || !self.WebAssembly) throw new Refusal('browser');
  const integrity = document.documentElement.dataset.library;
  // A copy in the cache that has another hash is of another release, or forged.
  const library = () => fetch('/page.wasm', { integrity }).catch(() => fetch('/page.wasm', { integrity, cache: 'reload' }));
  compiled ??= await WebAssembly.compileStreaming(library());
  return compiled;
}

/** Runs one request to login/page/src/lib.rs in fresh memory, which is wiped afterwards. @param {object} request */
async function compute(request) {
  const { memory, reserve, run, address } = /** @type {Library} */ ((await WebAssembly.instantiate(await prepare())).exports);
  const text = new TextEncoder().encode(JSON.stringify(request));
  const start = reserve(text.length);
  new Uint8Array(memory.buffer).set(text, start);
  const length = run();
  const answer = new TextDecoder().decode(new Uint8Array(memory.buffer, address(), length));
  for (const used of [text, new Uint8Array(memory.buffer)]) used.fill(0);
  if (!answer.startsWith('ok ')) throw new Error(answer.slice(3));
  return answer.slice(3);
}

/** @template T @param {IDBTransactionMode} mode @param {(all: IDBObjectStore) => IDBRequest<T>} work @returns {Promise<T>} */
function store(mode, work) {
  return new Promise((resolve, reject) => {
    const opening = indexedDB.open('dta', 1);
    opening.onupgradeneeded = () => opening.result.createObjectStore('devices', { keyPath: 'user' });
    opening.onerror = reject;
    opening.onsuccess = () => {
      const transaction = opening.result.transaction('devices', mode, { durability: 'strict' });
      const request = work(transaction.objectStore('devices'));
      transaction.oncomplete = () => resolve(request.result);
      transaction.onabort = reject;
      opening.result.close();
    };
  }).catch(() => Promise.reject(new Refusal('browser')));
}

/** @param {ArrayBuffer} buffer */
const hex = (buffer) => Array.from(new Uint8Array(buffer), (byte) => byte.toString(16).padStart(2, '0')).join('');

/** @param {string} digits */
const bytes = (digits) => Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));

/** @param {number} length */
const random = (length) => hex(crypto.getRandomValues(new Uint8Array(length)).buffer);
