// The server's side of a sign-in with browser.js.
//
// The order in `verify` matters. The challenge is taken out of the store first, so it works once. The device's signature
// is next, so only the device's holder can use an attempt. Then comes the proof of `x`, so that it tests this device's PIN
// and nobody else's. Then a failed attempt is recorded. Only then is the pairing computed, so neither a crash nor a race
// gives a free guess.
//
// The Python package keeps the same keys and values in its store.
import { createPublicKey, randomBytes } from 'node:crypto';

import { ConfigError, LoginRefused } from './errors.js';
import { checked, newIdentity } from './identity.js';
import { hasSigned } from './keys.js';
import { mpinInThread } from './mpin.js';
import { Permits, today } from './permits.js';
import { deviceCandidates, getMany, scanDevices } from './store.js';
import { RollbackGuard } from './store-check.js';
import { BadRequest } from './wasm.js';

/**
 * @typedef {object} Store Strings under keys. All your server's processes share one store, and each method is atomic.
 * @property {(key: string) => Stored | Promise<Stored>} get
 * @property {(key: string, value: string, seconds?: number) => unknown} set After `seconds`, the store may drop the key.
 * @property {(key: string) => Stored | Promise<Stored>} take Deletes the key, and returns the value that it had.
 * @property {(key: string) => number | Promise<number>} increment Adds 1, durably, and returns the sum. A new key gives 1.
 * @property {(prefix: string) => Iterable<string> | AsyncIterable<string> | Promise<Iterable<string>>} [scan] Returns the
 *   keys with that prefix, for `renewPermits` and `devices`.
 * @property {(prefix: string, text: string) => Iterable<string> | Promise<Iterable<string>>} [scanValues] Returns only those
 *   whose value contains `text`. It makes `devices` faster.
 */
/** @typedef {string | null | undefined} Stored */
/** @typedef {{user: string, identity: string}} Device */
/** @typedef {{onLacking?: (dta: string, reason: string) => void}} RevokeOptions */
/** @typedef {Device & {public_key: string, key?: string, enrolled_at?: number}} Enrolled A device with its record. */
/**
 * A device's permits. A revoked device gets none, and has `revokedFrom` if the revocation named a future day.
 * @typedef {{permits: string[], revokedFrom: number}} Issued
 */
/** @typedef {{days: number, atOnce: number}} Limits What the D-TAs' policies allow in one request for permits. */
/**
 * @typedef {object} LoginKey One master key of each D-TA.
 * @property {string} name The commitment to the whole secret, which a split does not change.
 * @property {{fetch(): Promise<Buffer>, get(): Promise<Buffer>}} serverShare
 * @property {(identity: string, recipient: string) => Promise<object>} sealedShares
 * @property {(identities: string[], firstDay: number, limits: Limits) => Promise<Record<string, Issued>>} permits
 */
/**
 * @typedef {object} Issuer What a login server needs from the D-TAs.
 * @property {LoginKey[]} keys New devices get the first.
 * @property {() => Promise<Limits>} limits
 * @property {(identity: string, options?: RevokeOptions) => Promise<string>} revoke
 */

const TRIES = 3;
/** How long a challenge waits for its answer, in seconds. */
const ANSWER_WITHIN = 120;
/** Where the store has the key of the devices that name none, because 0.6.0 enrolled them. */
const UNNAMED = 'key:unnamed';

/**
 * Get one from `Client.loginServer`. Each of the first four methods takes the browser's message of the same name, as
 * parsed JSON, and throws `LoginRefused` if the message is refused.
 */
export class LoginServer {
  #store;
  #issuer;
  #key;
  #keys;
  #permits;
  #guard;

  /** @param {Store} store @param {Issuer} issuer */
  constructor(store, issuer) {
    for (const method of /** @type {const} */ (['get', 'set', 'take', 'increment'])) {
      if (typeof store?.[method] !== 'function') throw new TypeError(`the store has no method ${method}`);
    }
    this.#store = store;
    this.#issuer = issuer;
    this.#key = issuer.keys[0];
    this.#keys = new Map(issuer.keys.map((key) => [key.name, key]));
    this.#permits = new Permits(store, issuer);
    this.#guard = new RollbackGuard(store);
  }

  /**
   * Makes the sender a device of `user`. Call it only when you know that the sender is that user.
   * @param {string} user @param {unknown} message
   * @returns {Promise<Device & {shares: object}>} The reply for the browser. Keep `identity` to revoke it, but never `shares`.
   */
  async enrol(user, message) {
    checkUser(user);
    const { public_key, recipient } = read(message, { public_key: 65, recipient: 32 }, { user });
    deviceKey({ user, public_key });

    const { mpinId, identity } = newIdentity(user);
    const shares = await this.#key.sealedShares(identity, recipient);
    await this.#permits.begin(this.#key, identity);

    const record = { user, mpin_id: String(mpinId), public_key, key: this.#key.name, enrolled_at: now() };
    await this.#store.set(`device:${identity}`, JSON.stringify(record));
    return { user, identity, shares };
  }

  /**
   * The first step of a sign-in. The D-TAs are asked once a day for each device.
   * @param {unknown} message
   * @returns {Promise<{day: number, permit: string}>} The reply for the browser.
   */
  async permit(message) {
    const { identity } = read(message, { identity: 32 });
    const device = await this.#device({ identity });

    const day = today();
    return { day, permit: await this.#permit(device, day) };
  }

  /**
   * The second step of a sign-in.
   * @param {unknown} message
   * @returns {Promise<{login: string, y: string}>} The reply for the browser.
   */
  async challenge(message) {
    const { identity, u } = read(message, { identity: 32, u: 48 });
    const { day } = /** @type {{day: unknown}} */ (message);
    if (!Number.isInteger(day)) throw new LoginRefused('malformed', 'day: expected a whole number');

    const device = await this.#device({ identity });
    if (day !== today()) throw refusal(device, 'expired', 'the permit is not for today; sign in again');
    // A revoked device may have its permit from elsewhere, and skip the first step.
    await this.#permit(device, day);

    const login = randomBytes(16).toString('hex');
    // The first byte keeps `y` below the order of the group.
    const y = `00${randomBytes(31).toString('hex')}`;
    const pending = { identity, day, u, y, expires: now() + ANSWER_WITHIN };
    await this.#store.set(`challenge:${login}`, JSON.stringify(pending), ANSWER_WITHIN);
    return { login, y };
  }

  /**
   * The last step of a sign-in. It returns only if the PIN is right.
   * @param {unknown} message
   * @returns {Promise<Device>} Who has signed in.
   */
  async verify(message) {
    const { login, v, proof, signature } = read(message, { login: 16, v: 48, proof: 64, signature: 64 });

    const pending = JSON.parse((await this.#store.take(`challenge:${login}`)) ?? 'null');
    const device = pending ? await this.#device({ identity: pending.identity }) : undefined;
    if (!device || pending.expires < now()) throw refusal(device, 'expired', 'the challenge is used or too old; sign in again');
    const { identity, day, u, y } = pending;

    const signed = ['dta login v1', login, identity, u, y, v].join('\n');
    if (!hasSigned(deviceKey(device), signed, Buffer.from(signature, 'hex'))) {
      throw refusal(device, 'bad-signature', 'the device has not signed this answer');
    }

    const key = await this.#servedKey(device);
    const answer = [await key.serverShare.get(), identity, String(day), u, y, v, proof, login];
    await mpinInThread('check-answer', ...answer).catch((error) => {
      if (!(error instanceof BadRequest)) throw error;
      throw refusal(device, error.message.startsWith('proof:') ? 'bad-proof' : 'malformed', error.message);
    });

    await this.#guard.check(identity);
    const tries = await this.#store.increment(`tries:${identity}`);
    if (!Number.isInteger(tries) || tries < 1) throw new TypeError("the store's increment must return the new count");
    if (tries > TRIES) throw refusal(device, 'locked', 'this device is locked; enrol it again');

    const [isRight] = await mpinInThread('check-pin', ...answer);
    if (!isRight) {
      await this.#guard.noteWrongPin(identity);
      throw refusal(device, 'wrong-pin', 'the PIN is wrong', TRIES - tries);
    }

    await this.#store.take(`tries:${identity}`);

    // A right PIN proves the device's key. Writing it into the device's record could undo a revocation.
    if (!(await this.#keyName(device))) await this.#store.set(`key:${identity}`, key.name);

    // The device may have been revoked while its answer waited for the pairing.
    await this.#device(device);
    return { user: device.user, identity };
  }

  /**
   * Lists the user's devices, oldest first. Your store needs the method `scan`.
   * @param {string} user
   * @returns {Promise<(Device & {enrolledAt: Date | null})[]>} The time is null for a device that 0.7.0 or an earlier
   *   release enrolled.
   */
  async devices(user) {
    checkUser(user);

    const found = new Map();
    for await (const identity of deviceCandidates(this.#store, user)) {
      const device = await this.#find(identity);
      if (device?.user === user) found.set(identity, device.enrolled_at ?? 0);
    }

    return [...found]
      .sort(([one, first], [other, second]) => first - second || one.localeCompare(other))
      .map(([identity, seconds]) => ({ user, identity, enrolledAt: seconds ? new Date(1000 * seconds) : null }));
  }

  /**
   * Ends the device's sign-ins at once, and then revokes it at the D-TAs. After an error, call it again.
   * @param {string} identity @param {RevokeOptions} [options] As for `Client.revoke`.
   */
  async revoke(identity, options) {
    for (const kind of ['device', 'permits', 'key']) await this.#store.take(`${kind}:${checked(identity)}`);
    await this.#issuer.revoke(identity, options);
  }

  /**
   * Fetches every device's permits as far ahead as the D-TAs allow. Call it soon after each midnight UTC.
   * After an error, call it again.
   * @param {Iterable<string> | AsyncIterable<string>} [identities] Needed if your store has no method `scan`.
   * @returns {Promise<{renewed: number, revoked: string[], skipped: number}>} How many devices have their permits, which
   *   ones a D-TA has revoked, and how many this server does not serve.
   */
  async renewPermits(identities = scanDevices(this.#store)) {
    /** @type {Set<string>} */
    const wanted = new Set();
    for await (const identity of identities) wanted.add(checked(identity));

    /** @type {Map<string, LoginKey | undefined>} */
    const keys = new Map();
    for await (const [identity, record] of getMany(this.#store, 'device:', [...wanted])) {
      keys.set(identity, record ? await this.#keyOf({ ...JSON.parse(record), identity }) : undefined);
    }

    /** @type {string[]} */
    let revoked = [];
    for (const key of this.#keys.values()) {
      const due = [...keys.keys()].filter((identity) => keys.get(identity) === key);
      revoked = revoked.concat(await this.#permits.renew(key, due));
    }

    const skipped = [...keys.values()].filter((key) => !key).length;
    return { renewed: keys.size - skipped - revoked.length, revoked, skipped };
  }

  /**
   * Records that the devices which 0.6.0 enrolled have this server's `key`. Call it before you change keys.
   * Only the first call on a store counts.
   * @returns {Promise<boolean>} False if that call has named another key.
   */
  async nameKey() {
    if (!(await this.#get(UNNAMED))) await this.#store.set(UNNAMED, this.#onlyKeyName());
    return (await this.#get(UNNAMED)) === this.#key.name;
  }

  /**
   * Whether the device must enrol again to get the key that new devices get.
   * @param {string} identity
   * @returns {Promise<boolean>}
   */
  async hasOtherKey(identity) {
    const key = await this.#keyOf(await this.#device({ identity: checked(identity) }));
    return key?.name !== this.#key.name;
  }

  /** @param {Enrolled} device @param {number} day */
  async #permit(device, day) {
    const permit = await this.#permits.ofDay(await this.#servedKey(device), device.identity, day);
    if (!permit) throw refusal(device, 'revoked', 'this device is revoked; enrol it again');
    return permit;
  }

  /** @param {{identity: string, user?: string}} wanted */
  async #device(wanted) {
    const device = await this.#find(wanted.identity);
    if (!device) throw refusal(wanted, 'unknown-device', 'this device is not enrolled; enrol it again');
    return device;
  }

  /** @param {string} identity @returns {Promise<Enrolled | undefined>} */
  async #find(identity) {
    const record = await this.#get(`device:${identity}`);
    return record && { ...JSON.parse(record), identity };
  }

  /**
   * Returns the device's key if this server has its share. Under any other key, a right PIN would be wrong.
   * @param {Enrolled} device
   */
  async #servedKey(device) {
    const key = await this.#keyOf(device);
    if (!key) throw refusal(device, 'key-changed', 'this device was enrolled under another master key; enrol it again');
    await key.serverShare.get();
    return key;
  }

  /** @param {Enrolled} device */
  async #keyOf(device) {
    return this.#keys.get((await this.#keyName(device)) ?? this.#onlyKeyName());
  }

  #onlyKeyName() {
    if (this.#keys.size > 1) {
      throw new ConfigError('the devices of 0.6.0 name no key; call nameKey() on a login server with only their key');
    }
    return this.#key.name;
  }

  /** @param {Enrolled} device */
  async #keyName({ key, identity }) {
    return key ?? (await this.#get(`key:${identity}`)) ?? this.#get(UNNAMED);
  }

  /** Returns a string, even if the store returns a Buffer. @param {string} key */
  async #get(key) {
    const value = await this.#store.get(key);
    return value ? String(value) : undefined;
  }
}

const now = () => Math.floor(Date.now() / 1000);

/** @param {unknown} user */
function checkUser(user) {
  if (typeof user !== 'string' || !user) throw new TypeError('user: expected a string that is not empty');
}

/**
 * A refusal that names its device and user, as far as they are known.
 * @param {Partial<Device> | undefined} device @param {ConstructorParameters<typeof LoginRefused>} details
 */
function refusal(device, ...details) {
  return Object.assign(new LoginRefused(...details), { identity: device?.identity, user: device?.user });
}

/**
 * Checks the members of a message that hold bytes.
 * @param {any} message @param {Record<string, number>} lengths @param {Partial<Device>} [sender]
 * @returns {Record<string, string>}
 */
function read(message, lengths, sender) {
  for (const [name, length] of Object.entries(lengths)) {
    const value = message?.[name];
    if (typeof value !== 'string' || value.length !== 2 * length || /[^0-9a-f]/.test(value)) {
      throw refusal(sender, 'malformed', `${name}: expected ${2 * length} hexadecimal digits in lower case`);
    }
  }
  return message;
}

/** @param {{user: string, public_key: string}} device The key is `04 || x || y` in hex. */
function deviceKey({ user, public_key: point }) {
  const [x, y] = [point.slice(2, 66), point.slice(66)].map((half) => Buffer.from(half, 'hex').toString('base64url'));
  try {
    if (point.startsWith('04')) return createPublicKey({ format: 'jwk', key: { kty: 'EC', crv: 'P-256', x, y } });
  } catch {
    // The point is not on the curve.
  }
  throw refusal({ user }, 'malformed', 'public_key: expected an uncompressed point of P-256');
}
