// Asks all of a customer's D-TAs at once, checks each share against its pin, and adds the shares.
// Every share is a secret: never log one.
import { randomBytes } from 'node:crypto';

import { masterKeys, readConfig } from './config.js';
import { Dta } from './dta.js';
import { ConfigError, DtaError, Refused, Unverified, reason } from './errors.js';
import { sha256 } from './keys.js';
import { mpin } from './mpin.js';

export { ConfigError, DtaError, Refused, Unavailable, Unverified } from './errors.js';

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

  /**
   * @param {string} [config] The path of customer.toml.
   * @param {{agent?: import('node:http').Agent}} [options] An agent of your own. With one, HTTPS_PROXY is ignored.
   */
  constructor(config = 'customer.toml', { agent } = {}) {
    this.#config = readConfig(config);
    this.#dtas = this.#config.dtas.map((pins) => new Dta(this.#config, pins, agent));
  }

  /** @param {string} identity @param {Options} [options] @returns {Promise<Buffer>} */
  async clientShare(identity, { key, encoding = 'compressed' } = {}) {
    const body = { identity: checked(identity), proof: true };
    const keys = masterKeys(this.#config, key);
    const shares = await this.#each(async (dta, at) => {
      const { share, proof } = await dta.issue('/v1/client-shares', keys[at], body);
      dta.checkProof('client-share', keys[at], proof, [identity, share]);
      return share;
    });
    return mpin('add-g1', encoding, ...shares);
  }

  /** @param {Options} [options] @returns {Promise<Buffer>} */
  async serverShare({ key, encoding = 'compressed' } = {}) {
    const keys = masterKeys(this.#config, key);
    const shares = await this.#each(async (dta, at) => {
      const { share } = await dta.issue('/v1/server-shares', keys[at], {});
      mpin('check-server-share', keys[at].commitment, share);
      return share;
    });
    return mpin('add-g2', encoding, ...shares);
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
      const given = await this.#each((dta, at) => permits(dta, keys[at], batch, dates));
      for (const identity of batch) {
        const refusing = this.#dtas.find((_, at) => !given[at][identity]);
        if (refusing) {
          yield { identity, revokedAt: refusing.pins.name };
          continue;
        }
        for (const [at, day] of dates.entries()) {
          yield { identity, day, share: mpin('add-g1', encoding, ...given.map((shares) => shares[identity][at])) };
        }
      }
    }
  }

  /**
   * Revokes the identity at every D-TA, even if one of them fails. After an error, call it again.
   * @param {string} identity
   * @returns {Promise<string>} The first day on which the device cannot log in.
   */
  async revoke(identity) {
    const body = { identity: checked(identity) };
    const days = await this.#each(async (dta) => (await dta.post('/v1/revocations', body)).reply.effective_from);
    return days.sort()[0];
  }

  /**
   * @template T
   * @param {(dta: Dta, at: number) => Promise<T>} call
   */
  async #each(call) {
    return (await Promise.allSettled(this.#dtas.map(call))).map((outcome, at) => {
      if (outcome.status === 'fulfilled') return outcome.value;
      if (outcome.reason instanceof DtaError || outcome.reason instanceof ConfigError) throw outcome.reason;
      throw new Unverified(this.#dtas[at].pins.name, reason(outcome.reason));
    });
  }
}

/** @param {string} identity */
function checked(identity) {
  if (/^[0-9a-f]{64}$/i.test(identity)) return identity.toLowerCase();
  throw new TypeError('an identity is 64 hexadecimal digits, the SHA-256 of an mpin_id; see newIdentity()');
}

/** @param {number} ms */
const dateAt = (ms) => new Date(ms).toISOString().slice(0, 10);

/** @param {string} first @param {number} days */
function datesFrom(first, days) {
  const start = Date.parse(first);
  if (Number.isNaN(start) || dateAt(start) !== first) throw new RangeError('firstDay: expected YYYY-MM-DD');
  if (!Number.isInteger(days) || days < 1 || days > 31) throw new RangeError('days: expected 1 to 31');
  return Array.from({ length: days }, (_, day) => dateAt(start + day * DAY_MS));
}

/**
 * Returns the shares of each identity that is not revoked, day by day.
 * @param {Dta} dta @param {import('./config.js').MasterKey} key @param {string[]} identities @param {string[]} dates
 * @returns {Promise<Record<string, string[]>>}
 */
async function permits(dta, key, identities, dates) {
  /** @type {{permits: {share: string}[], revoked?: {identity: string}[], proof: string}} */
  let chunk;
  try {
    chunk = await dta.issue('/v1/time-permits', key, { identities, from: dates[0], days: dates.length, proof: true });
  } catch (error) {
    if (error instanceof Refused && error.signed && error.type === 'revoked' && identities.length === 1) return {};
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
