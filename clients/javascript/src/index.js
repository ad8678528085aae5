// Asks all of a customer's D-TAs at once, checks each share against its pin, and combines the shares.
// Every share is a secret: never log one.
import { randomBytes } from 'node:crypto';

import { masterKeys, readConfig } from './config.js';
import { Dta } from './dta.js';
import { ConfigError, DtaError, Unverified, reason } from './errors.js';
import { Members, saysRevoked } from './group.js';
import { sha256 } from './keys.js';
import { mpin } from './mpin.js';

export { ConfigError, DtaError, Refused, Unavailable, Unverified } from './errors.js';

/** @import { MasterKey } from './config.js' */
/** @import { Call } from './group.js' */
/**
 * @typedef {object} Options
 * @property {string} [key] A version such as `k2`, or the name of a [together.NAME] table. Needed once several are pinned.
 * @property {'compressed' | 'uncompressed' | 'milagro' | 'miracl'} [encoding]
 */
/** @typedef {{identity: string, day: string, share: Buffer}} Permit */
/** @typedef {{identity: string, revokedAt: string}} Revoked Replaces a revoked identity's permits. `revokedAt` names the D-TA. */

/** The most permits that one proof covers. */
const CHUNK = 256;
const DAY_MS = 86_400_000;

/**
 * Creates a salted mpin_id for a new device, and its identity. Keep the mpin_id; D-TAs see only the identity.
 * @param {string} user
 * @returns {{mpinId: Buffer, identity: string}}
 */
export function newIdentity(user) {
  const mpinId = Buffer.from(JSON.stringify({ id: user, salt: randomBytes(16).toString('hex'), v: 1 }));
  return { mpinId, identity: sha256(mpinId).toString('hex') };
}

/** Create one client and share it. */
export class Client {
  #config;
  #dtas;
  #members;

  /**
   * @param {string} [config] The path of customer.toml.
   * @param {{agent?: import('node:http').Agent}} [options] An agent of your own. With one, HTTPS_PROXY is ignored.
   */
  constructor(config = 'customer.toml', { agent } = {}) {
    this.#config = readConfig(config);
    this.#dtas = this.#config.dtas.map((pins) => new Dta(this.#config, pins, agent));
    this.#members = this.#config.group && new Members(this.#config.group, this.#dtas);
  }

  /** @param {string} identity @param {Options} [options] @returns {Promise<Buffer>} */
  async clientShare(identity, { key, encoding = 'compressed' } = {}) {
    const body = { identity: checked(identity), proof: true };
    const shares = await this.#ask(masterKeys(this.#config, key), async (dta, pinned, signal) => {
      const { share, proof } = await dta.issue('/v1/client-shares', pinned, body, signal);
      dta.checkProof('client-share', pinned, proof, [identity, share]);
      return share;
    });
    return this.#combined('g1', encoding, [...shares]);
  }

  /** @param {Options} [options] @returns {Promise<Buffer>} */
  async serverShare({ key, encoding = 'compressed' } = {}) {
    const shares = await this.#ask(masterKeys(this.#config, key), async (dta, pinned, signal) => {
      const { share } = await dta.issue('/v1/server-shares', pinned, {}, signal);
      mpin('check-server-share', pinned.commitment, share);
      return share;
    });
    return this.#combined('g2', encoding, [...shares]);
  }

  /**
   * Fetches permits for a list of any length, starting today (UTC). Keep `atOnce` within your policy's max_batch.
   * @param {Iterable<string>} identities
   * @param {Options & {firstDay?: string, days?: number, atOnce?: number}} [options] `firstDay` is YYYY-MM-DD.
   * @returns {AsyncGenerator<Permit | Revoked>}
   */
  async *timePermits(identities, { firstDay, days = 1, key, encoding = 'compressed', atOnce = CHUNK } = {}) {
    const dates = datesFrom(firstDay ?? dateAt(Date.now()), days);
    const keys = masterKeys(this.#config, key);
    const wanted = [...new Set(Array.from(identities, checked))];
    const step = Math.max(1, Math.floor(Math.min(atOnce, CHUNK) / days));
    for (let start = 0; start < wanted.length; start += step) {
      const batch = wanted.slice(start, start + step);
      const given = await this.#ask(
        keys,
        (dta, pinned, signal) => permits(dta, pinned, batch, dates, signal),
        (shares) => !Object.keys(shares).length,
      );
      for (const identity of batch) {
        const [refusing] = [...given].find(([, shares]) => !shares[identity]) ?? [];
        if (refusing) {
          yield { identity, revokedAt: refusing.pins.name };
          continue;
        }
        for (const [at, day] of dates.entries()) {
          const share = this.#combined('g1', encoding, [...given].map(([dta, shares]) => [dta, shares[identity][at]]));
          yield { identity, day, share };
        }
      }
    }
  }

  /**
   * Revokes the identity at every D-TA, even if one of them fails. After an error, call it again.
   * In a group it succeeds once no t parties would give a permit.
   * @param {string} identity
   * @param {{onLacking?: (dta: string, reason: string) => void}} [options] `onLacking` is called for each member of a
   *   group that has not confirmed the revocation.
   * @returns {Promise<string>} The first day on which the device cannot log in.
   */
  async revoke(identity, { onLacking } = {}) {
    const body = { identity: checked(identity) };
    const call = believed(async (dta, signal) => {
      const day = (await dta.post('/v1/revocations', body, signal)).reply.effective_from;
      if (!isDay(day)) throw new Error('its reply does not have the documented form');
      return String(day);
    });
    return this.#members?.revoke(call, onLacking) ?? [...(await this.#each(call)).values()].sort()[0];
  }

  /**
   * The members of a group whose last call failed, or that are behind with one, each with the reason.
   * A call succeeds without them, so this is where they are named. Waits a moment for their answers.
   * @returns {Promise<Map<string, string>>}
   */
  async troubles() {
    return this.#members?.troubles() ?? new Map();
  }

  /**
   * The answers of all D-TAs, or of the first t parties of a group.
   * @template T
   * @param {MasterKey[]} keys @param {(dta: Dta, key: MasterKey, signal?: AbortSignal) => Promise<T>} call
   * @param {(answer: T) => boolean} [isRevoked]
   */
  #ask(keys, call, isRevoked = () => false) {
    const ask = believed((dta, signal) => call(dta, keys[this.#dtas.indexOf(dta)], signal));
    return this.#members?.first(ask, isRevoked) ?? this.#each(ask);
  }

  /**
   * @template T
   * @param {Call<T>} call
   */
  async #each(call) {
    const outcomes = await Promise.allSettled(this.#dtas.map((dta) => call(dta)));
    return new Map(
      outcomes.map((outcome, at) => {
        if (outcome.status === 'rejected') throw outcome.reason;
        return [this.#dtas[at], outcome.value];
      }),
    );
  }

  /** @param {'g1' | 'g2'} curve @param {string} encoding @param {[Dta, string][]} shares */
  #combined(curve, encoding, shares) {
    if (!this.#members) return mpin(`add-${curve}`, encoding, ...shares.map(([, share]) => share));
    // The machines of one party give the same share.
    const ofParties = new Map(shares.map(([{ pins }, share]) => [String(pins.number), share]));
    return mpin(`interpolate-${curve}`, encoding, ...[...ofParties].flat());
  }
}

/**
 * Turns any error in reading a reply into `Unverified`.
 * @template T
 * @param {Call<T>} call
 * @returns {Call<T>}
 */
function believed(call) {
  return (dta, signal) =>
    call(dta, signal).catch((error) => {
      throw error instanceof DtaError || error instanceof ConfigError ? error : new Unverified(dta.pins.name, reason(error));
    });
}

/** @param {string} identity */
function checked(identity) {
  if (/^[0-9a-f]{64}$/i.test(identity)) return identity.toLowerCase();
  throw new TypeError('an identity is 64 hexadecimal digits, the SHA-256 of an mpin_id; see newIdentity()');
}

/** @param {number} ms */
const dateAt = (ms) => new Date(ms).toISOString().slice(0, 10);

/** @param {string} text */
const isDay = (text) => !Number.isNaN(Date.parse(text)) && dateAt(Date.parse(text)) === text;

/** @param {string} first @param {number} days */
function datesFrom(first, days) {
  if (!isDay(first)) throw new RangeError('firstDay: expected YYYY-MM-DD');
  if (!Number.isInteger(days) || days < 1 || days > 31) throw new RangeError('days: expected 1 to 31');
  return Array.from({ length: days }, (_, day) => dateAt(Date.parse(first) + day * DAY_MS));
}

/**
 * Returns the shares of each identity that is not revoked, day by day.
 * @param {Dta} dta @param {MasterKey} key @param {string[]} identities @param {string[]} dates
 * @param {AbortSignal} [signal]
 * @returns {Promise<Record<string, string[]>>}
 */
async function permits(dta, key, identities, dates, signal) {
  const body = { identities, from: dates[0], days: dates.length, proof: true };
  /** @type {{permits: {share: string}[], revoked?: {identity: string}[], proof: string}} */
  let chunk;
  try {
    chunk = await dta.issue('/v1/time-permits', key, body, signal);
  } catch (error) {
    if (saysRevoked(error) && identities.length === 1) return {};
    throw error;
  }
  const revoked = new Set(chunk.revoked?.map((entry) => entry.identity));
  const due = identities.filter((identity) => !revoked.has(identity));
  if (chunk.permits.length !== due.length * dates.length) throw new Error('its permits do not match the request');
  const given = chunk.permits.map((permit) => permit.share);
  const shares = Object.fromEntries(due.map((identity) => [identity, given.splice(0, dates.length)]));
  // Check the proof against the requested identities and days, not against the labels in the reply.
  const statements = due.flatMap((identity) =>
    dates.flatMap((day, at) => [identity, String(Date.parse(day) / DAY_MS), shares[identity][at]]),
  );
  if (due.length) dta.checkProof('permits', key, chunk.proof, statements);
  return shares;
}
