// This browser as an M-Pin device: what it stores, and what it sends to the portal. The PIN and the token never leave it.
import { lockOf, personalLock, plainLock, unwrap, wrap } from './wrapping.js';

/**
 * @import { TokenKey, Wrapped } from './wrapping.js'
 *
 * @typedef {object} Local What is stored for one user.
 * @property {string} user
 * @property {string} name
 * @property {string} identity
 * @property {number} digits
 * @property {{ mpin_id: string, public_key: string }} device
 * @property {CryptoKey | Wrapped} signer With a third factor it is wrapped like the token, so that a copy can sign nothing.
 * @property {Wrapped} token
 * @property {number} [namedAt] When the verifier gave this user that name, in milliseconds. An earlier release did not store it.
 * @property {string} [label] The device's name, for the one that replaces it.
 * @property {Unfinished} [unfinished] Set until the page has seen a sign-in with the PIN that was chosen for this device.
 * @property {boolean} [isOldPin] A new PIN was chosen after this one, and was not set up.
 * @property {boolean} [isLastAttempt] One more wrong PIN locks this device.
 * @property {Local} [previous] This user's device before. It stays until the verifier has ended it.
 *
 * @typedef {'enrolment' | 'change'} Unfinished After a `change`, the person still knows the PIN of `previous`.
 * @typedef {{ identity: string, user: string, label: string, state: string, added_by: string, needs_review?: boolean, enrolled_at: number, last_login: number }} Device
 * @typedef {{ user: string, name: string, label: ?string, pin_digits: number, no_shares?: boolean }} Invited
 * @typedef {{ to: string, request?: ?string, devices?: string[], lost?: boolean, keep?: string[], device?: string, code?: string, signature?: string, application?: string, state?: ?string }} Purpose
 * @typedef {{ name: string, wrong: number, new_devices: Device[], changed_pins?: string[], redirect: ?string, onward: ?string, code: string, qr?: string[] }} Accepted
 * @typedef {?{ day: number, permit: string }} Permit It is `null` if the login uses no permits.
 * @typedef {{ application: string, address: string, lacks_cookie: boolean }} WayBack
 * @typedef {{ memory: WebAssembly.Memory, reserve(length: number): number, run(): number, address(): number }} Library
 */

const P256 = { name: 'ECDSA', namedCurve: 'P-256' };
/** The time limit of a call, in milliseconds. The portal gives up on its verifier after 30 seconds. */
const ANSWER_WITHIN = 40_000;
/**
 * The refusals of `finish` that are the verifier's verdict. After any other failure, the try may have counted. That
 * includes `expired`, which a browser gets when it repeats a request whose connection has broken.
 */
const VERDICTS = [
  ...['wrong-pin', 'locked', 'revoked', 'removed', 'disabled'],
  ...['malformed', 'bad-signature', 'bad-proof', 'proof-required'],
  ...['stale-request', 'other-user', 'not-allowed', 'no-passwords', 'unknown-application', 'unknown-redirect'],
  ...['unknown-code', 'unknown-phone-code', 'too-many', 'too-many-devices', 'too-many-enrolments'],
];

/** The message is an error code, which login/page/words maps to a text. */
export class Refusal extends Error {
  /** @param {string} code @param {number} [left] @param {?WayBack} [back] */
  constructor(code, left = 0, back = null) {
    super(code);
    this.left = left;
    this.back = back;
  }
}

/** @param {string} name @param {object} body @returns {Promise<any>} */
export async function call(name, body) {
  const signal = AbortSignal.timeout(ANSWER_WITHIN);
  const options = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  const reply = await fetch(`/api/${name}`, { ...options, signal }).catch(() => {
    throw new Refusal(signal.aborted ? 'no-answer' : 'offline');
  });

  const answer = await reply.json().catch(() => undefined);
  if (answer?.error) {
    const code = answer.used ? 'used-code' : answer.no_permit ? 'no-permit' : answer.error;
    throw new Refusal(code, answer.left, answer.back);
  }
  // An ingress may have put its own error page in the place of the answer.
  if (!reply.ok || answer === undefined) throw new Refusal('no-answer');
  return answer;
}

/** A call about the account of `user`. The verifier refuses it if somebody else has signed in since. @param {string} user @param {string} name @param {object} body */
export const callAs = (user, name, body) => call(`${name}?user=${user}`, body);

/** Whether the verifier says that a code no longer works. @param {'phone' | 'password'} kind @param {string} code */
export const hasEnded = (kind, code) =>
  call(`${kind}-status`, { code }).then(
    ({ works }) => works === false,
    () => false,
  );

/** @returns {Promise<Local[]>} */
export const locals = () => store('readonly', (all) => all.getAll());

/** @param {Local} one @param {Local} other */
const areNamesakes = (one, other) => one.user !== other.user && one.name.toLowerCase() === other.name.toLowerCase();

/** Whether another of `all` has got this user's name since. @param {Local} local @param {Local[]} all */
export const hasOutdatedName = (local, all) =>
  all.some((other) => areNamesakes(local, other) && (other.namedAt ?? 0) > (local.namedAt ?? 0));

/** Without the verifier's word, a device counts as working. @param {Local} local @returns {Promise<boolean>} */
const isRemoved = ({ device, previous }) =>
  call('key', device).then(
    () => false,
    (error) => error.message === 'removed' && (!previous || isRemoved(previous)),
  );

/**
 * The users to offer. A name passes to a new user when its owner is removed or renamed, and only the verifier knows
 * which it was. A removed user's record is left out but kept, because a verifier with an outdated database or the
 * wrong keys gives the same answer.
 * @returns {Promise<Local[]>}
 */
export async function offeredLocals() {
  const all = await locals();
  const removed = await Promise.all(all.map((one) => all.some((other) => areNamesakes(one, other)) && isRemoved(one)));

  const offered = all.filter((_, at) => !removed[at]);
  // If all users of a name are removed, one stays, so that the person learns of it.
  for (const one of all.filter((_, at) => removed[at]))
    if (!offered.some((other) => areNamesakes(one, other))) offered.push(one);
  return offered;
}

/** The verifier sets this cookie at each right PIN. It has no secret, and outlasts the storage that Safari deletes. */
const enrolledCookie = () => document.cookie.match(/(?:^|; )((?:__Host-)?dta-enrolled)=/)?.[1];

/** Whether this browser has had a device, and has none although the page has not forgotten it. */
export const hasLostKeys = async () => Boolean(enrolledCookie()) && !(await locals()).length;

/** @param {Local} local */
export async function forget(local) {
  await store('readwrite', (all) => all.delete(local.user));
  const cookie = enrolledCookie();
  if (cookie && !(await locals()).length) {
    document.cookie = `${cookie}=; Max-Age=0; Path=/${location.protocol === 'https:' ? '; Secure' : ''}`;
  }
}

/** @param {Local} local */
const keep = (local) => store('readwrite', (all) => all.put(local));

/** The device that this one is to replace. @param {Local} local @returns {Local | undefined} */
export const previousOf = ({ previous, unfinished }) => previous && { ...previous, isOldPin: Boolean(unfinished) };

/** The stored device with this identity, which may be one whose successor is unfinished. @param {string} identity */
export const findLocal = async (identity) =>
  (await locals()).flatMap((local) => [local, previousOf(local)]).find((local) => local?.identity === identity);

/**
 * Changes some facts of a device, and leaves the rest as stored, which another tab may have changed.
 * @param {Local} local @param {Partial<Local>} facts
 */
export function amend(local, facts) {
  const { user, identity } = Object.assign(local, facts);
  return store('readwrite', (all) => {
    const found = all.get(user);
    found.onsuccess = () => {
      const stored = [found.result, found.result?.previous].find((one) => one?.identity === identity);
      // Most sign-ins change nothing, and need not wait for the disk.
      if (!stored || Object.entries(facts).every(([name, value]) => stored[name] === value)) return;
      Object.assign(stored, facts);
      all.put(found.result);
    };
    return found;
  });
}

/**
 * The locks that are open. A view reads its own `Local`, so it asks for a finger once, however many logins it needs.
 * @type {WeakMap<Local, TokenKey>}
 */
const opened = new WeakMap();

/** @param {Local} local @returns {Promise<TokenKey>} */
async function open(local) {
  const lock = await (opened.get(local) ??
    lockOf(local.token).catch(() => Promise.reject(new Refusal('not-verified'))));
  opened.set(local, lock);
  return lock;
}

/** ECDSA by the device's key, as `r || s`. @param {Local} local @param {string} text */
async function signText(local, text) {
  const [{ subtle }, { signer }] = [crypto, local];
  const load = (/** @type {ArrayBuffer} */ key) => subtle.importKey('pkcs8', key, P256, false, ['sign']);
  const key = 'sealed' in signer ? await wiping(await unwrap(await open(local), signer), load) : signer;
  return subtle.sign({ name: 'ECDSA', hash: 'SHA-256' }, key, new TextEncoder().encode(text));
}

/** @template T @param {ArrayBuffer} secret @param {(secret: ArrayBuffer) => Promise<T>} use */
const wiping = (secret, use) => use(secret).finally(() => new Uint8Array(secret).fill(0));

/**
 * An earlier release left the signing key of a third factor's device unwrapped. That key cannot be exported, so the
 * device has to enrol a successor.
 * @param {Local} local
 */
export const needsRenewal = ({ token, signer }) => Boolean(token.credential) && !('sealed' in signer);

/** @param {string} name @param {boolean} isPersonal Whether it asks for a fingerprint or face. */
export const newLock = (name, isPersonal) =>
  isPersonal ? personalLock(name).catch(() => Promise.reject(new Refusal('no-third-factor'))) : plainLock();

/**
 * Enrols the device that takes the place of `local`, and keeps its third factor.
 * @param {Local} local @param {string} code @param {string} label @param {string} pin @param {boolean} isNewPin
 */
export async function succeed(local, code, label, pin, isNewPin) {
  const lock = await (local.token.credential ? open(local) : plainLock());
  return enrol(code, local, label, pin, lock, isNewPin ? 'change' : undefined);
}

/**
 * @param {string} code @param {{ user: string, name: string }} invited @param {string} label
 * @param {string} pin @param {TokenKey} lock @param {Unfinished} [unfinished] @returns {Promise<Local>}
 */
export async function enrol(code, invited, label, pin, lock, unfinished) {
  const { subtle } = crypto;
  const pair = await subtle.generateKey(P256, Boolean(lock.credential), ['sign']);
  const signer = lock.credential
    ? await wiping(await subtle.exportKey('pkcs8', pair.privateKey), (key) => wrap(lock, key))
    : pair.privateKey;
  const device = { mpin_id: invited.user + random(16), public_key: hex(await subtle.exportKey('raw', pair.publicKey)) };
  const identity = hex(await subtle.digest('SHA-256', bytes(device.mpin_id + device.public_key)));
  const seed = random(32);
  const recipient = await compute({ recipient: { seed } });
  const shares = await call('enrol', { code, device, label, recipient, proof_v2: true });
  const token = await wrap(lock, bytes(await compute({ token: { seed, shares, identity, pin } })));
  const { user, name } = invited;
  const before = (await locals()).find((one) => one.user === user);
  // Of two stored devices, the earlier has still to end, unless the later one's first login has ended it unnoticed.
  const isEarlierAlive = before?.previous && !(await isRemoved(before.previous));
  const previous = isEarlierAlive ? before.previous : before && { ...before, previous: undefined };
  const namedAt = before?.name === name ? before.namedAt : Date.now();
  const local = {
    user,
    name,
    namedAt,
    identity,
    digits: pin.length,
    device,
    signer,
    token,
    previous,
    unfinished,
    label: label || before?.label,
  };
  opened.set(local, lock);
  await keep(local);
  void navigator.storage?.persist?.();
  return local;
}

/** Goes back to the device before, if the new one never got to end it. @param {Local} local */
export async function fallBack(local) {
  const previous = previousOf(local);
  if (previous) await keep(previous);
  return previous;
}

/** The permits that have been fetched, so that no login waits for one after the PIN. @type {WeakMap<Local, Permit>} */
const permits = new WeakMap();

/** The calls that `prefetchPermit` has begun, by the device's identity. @type {Map<string, Promise<Permit>>} */
const prefetched = new Map();

/** If this browser has only one device, begins the next `fetchPermit` for it now. */
export async function prefetchPermit() {
  const all = await locals().catch(() => []);
  if (all.length !== 1) return;

  const permit = call('permit', all[0].device);
  prefetched.set(all[0].identity, permit);
  // Nobody may ever wait for it.
  permit.catch(() => {});
}

/** A later view must not take an old answer for the verifier's word. */
export const dropPrefetchedPermit = () => prefetched.clear();

/** Fetches today's permit for the device's next logins. The verifier refuses a device that has ended. @param {Local} local */
export async function fetchPermit(local) {
  const begun = prefetched.get(local.identity);
  prefetched.delete(local.identity);
  /** @type {Permit} */
  const permit = await (begun ?? call('permit', local.device));
  permits.set(local, permit);
  return permit;
}

/**
 * A device's first login also ends the one that it replaces.
 * @param {Local} local @param {string} pin @param {Purpose} purpose
 * @param {boolean} [goesOnward] Whether the caller follows `redirect` at once, so that it may have an application's code.
 */
export async function logIn(local, pin, purpose, goesOnward = false) {
  const { previous, name } = local;
  const ending = previous && prove(local, pin, { to: 'remove', devices: [previous.identity], lost: false });
  // It is malformed if the verifier does not know that device.
  const first = await ending?.catch((error) => (error.message === 'malformed' ? undefined : Promise.reject(error)));
  if (previous) await keep(Object.assign(local, { previous: undefined }));
  // The login that has ended the previous device may have brought news, which the person reads first.
  const accepted = await prove(local, pin, purpose, goesOnward && !previous);
  if (name !== accepted.name) await keep(Object.assign(local, { name: accepted.name, namedAt: Date.now() }));
  await amend(local, { unfinished: undefined, isOldPin: undefined, isLastAttempt: undefined });
  if (!first) return accepted;
  const { redirect, wrong, new_devices, changed_pins } = first;
  return { ...accepted, redirect, wrong, new_devices, changed_pins };
}

/** @param {Local} local @param {string} pin @param {Purpose} purpose @param {boolean} [goesOnward] @returns {Promise<Accepted>} */
async function prove(local, pin, purpose, goesOnward = false) {
  const { device, identity } = local;
  const token = hex(await unwrap(await open(local), local.token));

  const begin = async (/** @type {Permit} */ permit) => {
    const factors = { identity, token, pin, permit, x: random(64) };
    const u = await compute({ prove: factors });
    return { begun: await call('begin', { device, purpose, day: permit?.day, u }), factors, u };
  };
  const kept = permits.get(local);
  // The refusal `expired` says that the day has changed since the permit was fetched. It costs no try.
  const { begun, factors, u } = await begin(kept === undefined ? await fetchPermit(local) : kept).catch((error) => {
    // An ingress may hide that refusal, so no failure keeps the permit.
    permits.delete(local);
    return error.message === 'expired' ? fetchPermit(local).then(begin) : Promise.reject(error);
  });

  const { login, y } = begun;
  const answer = await compute({ prove: { ...factors, y, login } });
  const [v, proof] = [answer.slice(0, u.length), answer.slice(u.length)];
  const signature = hex(await signText(local, ['dta login v1', login, identity, u, y, v].join('\n')));
  const finish = { login, v, signature, proof };
  const accepted = await call(goesOnward ? 'finish?onward' : 'finish', finish).catch(async (error) => {
    if (error.message === 'wrong-pin') await amend(local, { isLastAttempt: error.left === 1 });
    return VERDICTS.includes(error.message) ? Promise.reject(error) : null;
  });
  if (!accepted?.new_devices) throw new Refusal('no-verdict');
  return accepted;
}

/** A compact JWS by this device's key. The verifier expects exactly this header. @param {Local} local @param {object} claims */
export async function sign(local, claims) {
  const { device, user } = local;
  const [x, y] = [2, 66].map((at) => base64(bytes(device.public_key.slice(at, at + 64))));
  const header = { alg: 'ES256', typ: 'dta-sign+jwt', jwk: { crv: 'P-256', kty: 'EC', x, y } };
  const signed = [header, { ...claims, sub: user }]
    .map((part) => base64(new TextEncoder().encode(JSON.stringify(part))))
    .join('.');
  return `${signed}.${base64(new Uint8Array(await signText(local, signed)))}`;
}

/** Fetches a file that the browser may cache. @param {string} path @param {string} [integrity] The hash that it must have. */
export function fetchChecked(path, integrity) {
  const options = { integrity, signal: AbortSignal.timeout(ANSWER_WITHIN) };
  // A copy in the cache that has another hash is of another release, or forged.
  return fetch(path, options)
    .catch(() => fetch(path, { ...options, cache: 'reload' }))
    .catch((error) => Promise.reject(options.signal.aborted ? new Refusal('no-answer') : error));
}

/** @type {WebAssembly.Module | undefined} */
let compiled;

/** Fetches the library, which must have the hash that the page names. */
export async function prepare() {
  if (!crypto.subtle || !self.WebAssembly) throw new Refusal('browser');
  compiled ??= await WebAssembly.compileStreaming(fetchChecked('/page.wasm', document.documentElement.dataset.library));
  return compiled;
}

/** Runs one request to login/page/src/lib.rs in fresh memory, which is wiped afterwards. @param {object} request */
async function compute(request) {
  const { memory, reserve, run, address } = /** @type {Library} */ (
    (await WebAssembly.instantiate(await prepare())).exports
  );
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

/** For URLs, without padding. @param {Uint8Array} data */
const base64 = (data) =>
  btoa(String.fromCharCode(...data))
    .replace(/=/g, '')
    .replace(/\+/g, '-')
    .replace(/\//g, '_');

/** @param {string} digits */
const bytes = (digits) => Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));

/** @param {number} length */
const random = (length) => hex(crypto.getRandomValues(new Uint8Array(length)).buffer);
