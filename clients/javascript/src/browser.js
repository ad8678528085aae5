// A browser as an M-Pin device, for a server that uses `loginServer` or `login_server`.
//
// The PIN and the token never leave the browser. The client share exists only inside page.wasm, during the enrolment.
// The browser stores a `Kept` for each device, and nothing else. A share, a proof, an encrypted reply, its decryption key,
// `x`, or a hash of one of these would let an attacker test PINs offline.
//
// Sites without a bundler serve this file and its two imports by name, so a further import would break them.
import { PAGE_WASM } from './page-wasm.js';
import { digitsOf, exchange } from './wasm.js';

/** @typedef {{user: string, identity: string}} Device */
/** @typedef {Device & {token: string, signer: CryptoKey}} Kept */
/**
 * @callback Send Takes a message to the server's method that `step` names. Returns the reply, or throws the refusal.
 * @param {'enrol' | 'permit' | 'challenge' | 'verify'} step
 * @param {object} message
 * @returns {Promise<any>}
 */

/**
 * Makes this browser a device of the user whom the server names. Checks each D-TA's share, and takes the PIN out.
 * It also asks the browser for persistent storage, but does not wait for the answer.
 * @param {string} pin 4 to 8 digits.
 * @param {Send} send
 * @returns {Promise<Device>}
 */
export async function enrol(pin, send) {
  const kept = await _newDevice(pin, send);
  await stored('readwrite', (all) => all.put(kept));

  // Firefox asks the person, who may never answer. The device works either way.
  askForPersistence().catch(() => {});
  return { user: kept.user, identity: kept.identity };
}

/** Without persistent storage, a browser may delete the devices when its disk runs low. */
async function askForPersistence() {
  await navigator.storage.persist();
}

/**
 * Proves the PIN to the server. The sign-ins of one device take turns, even across tabs, so give `send` a time-out.
 * No refusal deletes the device.
 * @param {Device} device @param {string} pin @param {Send} send
 * @returns {Promise<any>} The server's reply to `verify`.
 */
export async function logIn({ identity }, pin, send) {
  checkPin(pin);

  // The server counts each answer as wrong until it has checked it. If a double click or two tabs sent the right PIN
  // together on the last try, one of them would be told that the device is locked.
  const work = () => prove(identity, pin, send);
  return navigator.locks ? navigator.locks.request(`dta-client ${identity}`, work) : work();
}

/** @param {string} identity @param {string} pin @param {Send} send */
async function prove(identity, pin, send) {
  /** @type {Kept | undefined} */
  const kept = await stored('readonly', (all) => all.get(identity));
  if (!kept) throw new Error('this browser does not have that device; enrol it again');

  return send('verify', await _answer(kept, pin, send));
}

/**
 * The devices that this browser has for this site.
 * @returns {Promise<Device[]>}
 */
export async function devices() {
  /** @type {Kept[]} */
  const kept = await stored('readonly', (all) => all.getAll());
  return kept.map(({ user, identity }) => ({ user, identity }));
}

/**
 * Deletes a device from this browser. Only the server can revoke it.
 * @param {Device} device
 */
export async function forget({ identity }) {
  await stored('readwrite', (all) => all.delete(identity));
}

/**
 * Runs an enrolment, and returns what the device keeps.
 * @internal Exported for testing.js, and no part of the API.
 * @param {string} pin @param {Send} send
 * @returns {Promise<Kept>}
 */
export async function _newDevice(pin, send, compute = inWasm) {
  checkWebCrypto();
  checkPin(pin);
  const pair = await crypto.subtle.generateKey({ name: 'ECDSA', namedCurve: 'P-256' }, false, ['sign']);
  const public_key = hex(await crypto.subtle.exportKey('raw', pair.publicKey));
  const seed = random(32);
  const recipient = await compute({ recipient: { seed } });

  const { user, identity, shares } = await ask(send, 'enrol', { public_key, recipient }, 'shares');
  const token = await compute({ token: { seed, shares, identity, pin } });
  return { user, identity, token, signer: pair.privateKey };
}

/**
 * Fetches a permit and a challenge, and returns the message for `verify`.
 * @internal Exported for testing.js, and no part of the API.
 * @param {Kept} device @param {string} pin @param {Send} send
 */
export async function _answer({ identity, token, signer }, pin, send, compute = inWasm) {
  checkWebCrypto();
  checkPin(pin);
  const permit = await ask(send, 'permit', { identity }, 'permit');
  const factors = { identity, token, pin, permit, x: random(64) };
  const u = await compute({ prove: factors });

  // This `x` answers one challenge only. Two answers would reveal the client share.
  const { login, y } = await ask(send, 'challenge', { identity, day: permit.day, u }, 'y');
  const answer = await compute({ prove: { ...factors, y, login } });
  const v = answer.slice(0, u.length);
  const proof = answer.slice(u.length);

  const signed = new TextEncoder().encode(['dta login v1', login, identity, u, y, v].join('\n'));
  const signature = hex(await crypto.subtle.sign({ name: 'ECDSA', hash: 'SHA-256' }, signer, signed));
  return { login, v, proof, signature };
}

/**
 * Sends a message whose reply must have `member`. Most HTTP clients return a refusal like any other reply.
 * @param {Send} send @param {Parameters<Send>[0]} step @param {object} message @param {string} member
 */
async function ask(send, step, message, member) {
  const reply = await send(step, message);
  if (!reply?.[member]) throw new TypeError(`the reply to ${step} has no \`${member}\`; send must return parsed JSON, and throw a refusal`);
  return reply;
}

/** @param {string} pin */
function checkPin(pin) {
  if (typeof pin !== 'string' || !/^[0-9]{4,8}$/.test(pin)) throw new RangeError('a PIN is a string of 4 to 8 digits');
}

function checkWebCrypto() {
  if (!crypto.subtle) throw new Error('this page has no WebCrypto; serve it over HTTPS, or from localhost');
}

/** @type {Promise<WebAssembly.Module> | undefined} */
let compiled;

/**
 * Runs one request to login/page/src/lib.rs in fresh memory, which is wiped afterwards.
 * @param {object} request
 */
async function inWasm(request) {
  compiled ??= WebAssembly.compile(Uint8Array.from(atob(PAGE_WASM), (letter) => letter.charCodeAt(0)));
  const instance = await WebAssembly.instantiate(await compiled);
  try {
    return digitsOf(exchange(instance, JSON.stringify(request)));
  } finally {
    new Uint8Array(/** @type {WebAssembly.Memory} */ (instance.exports.memory).buffer).fill(0);
  }
}

/**
 * Runs one transaction on the devices in IndexedDB.
 * @template T
 * @param {IDBTransactionMode} mode @param {(all: IDBObjectStore) => IDBRequest<T>} work
 * @returns {Promise<T>}
 */
async function stored(mode, work) {
  /** @type {IDBDatabase} */
  const database = await new Promise((resolve, reject) => {
    const opening = indexedDB.open('dta-client', 1);
    opening.onupgradeneeded = () => opening.result.createObjectStore('devices', { keyPath: 'identity' });
    opening.onsuccess = () => resolve(opening.result);
    opening.onerror = () => reject(opening.error);
  });

  return new Promise((resolve, reject) => {
    const transaction = database.transaction('devices', mode, { durability: 'strict' });
    const request = work(transaction.objectStore('devices'));
    transaction.oncomplete = () => resolve(request.result);
    transaction.onabort = () => reject(transaction.error);
  }).finally(() => database.close());
}

/** @param {ArrayBuffer} buffer */
const hex = (buffer) => Array.from(new Uint8Array(buffer), (byte) => byte.toString(16).padStart(2, '0')).join('');

/** @param {number} length */
const random = (length) => hex(crypto.getRandomValues(new Uint8Array(length)).buffer);
