// Asks all of a customer's D-TAs at once, checks each share against its pin, and combines the shares.
// Every share is a secret: never log one.
import { masterKeys, readConfig } from './config.js';
import { Dta } from './dta.js';
import { ConfigError, DtaError, Unavailable, Unverified, reason } from './errors.js';
import { Members } from './group.js';
import { checked } from './identity.js';
import { ServerShare } from './issuer.js';
import { LoginServer } from './login.js';
import { mpin } from './mpin.js';
import { DAY_MS, PermitChunk, dateAt, isDay } from './permit-chunk.js';

export { ConfigError, DtaError, LoginRefused, Refused, Unavailable, Unverified } from './errors.js';
export { newIdentity } from './identity.js';
export { PostgresStore } from './postgres.js';
export { checkStore, StoreError } from './store-check.js';
export { LoginServer };

/** @import { MasterKey } from './config.js' */
/** @import { Call } from './group.js' */
/**
 * @typedef {object} Options
 * @property {string} [key] A version such as `k2`, or the name of a [together.NAME] table. By default the oldest pinned key.
 * @property {'compressed' | 'uncompressed' | 'milagro' | 'miracl'} [encoding]
 */
/** @typedef {string | Uint8Array} SigningKey */
/** @typedef {import('./login.js').Store} Store */
/** @typedef {{identity: string, day: string, share: Buffer}} Permit */
/**
 * @typedef {object} Revoked Replaces a revoked identity's permits.
 * @property {string} identity
 * @property {string} revokedAt The name of the D-TA.
 * @property {string} [requestedFrom] The future day that the revocation named. An immediate revocation has none.
 */

/** The most permits that one proof covers. */
const CHUNK = 256;

/** Create one client and share it. */
export class Client {
  #config;
  #dtas;
  #members;

  /**
   * @param {string} [config] The path of customer.toml.
   * @param {object} [options]
   * @param {import('node:http').Agent} [options.agent] An agent of your own. With one, HTTPS_PROXY is ignored.
   * @param {SigningKey} [options.signingKey] The content of a key file. With it, `key_file` is not read.
   */
  constructor(config = 'customer.toml', { agent, signingKey } = {}) {
    this.#config = readConfig(config, signingKey);
    this.#dtas = this.#config.dtas.map((pins) => new Dta(this.#config, pins, agent));
    this.#members = this.#config.group && new Members(this.#config.group, this.#dtas);
  }

  /** @param {string} identity @param {Options} [options] @returns {Promise<Buffer>} */
  async clientShare(identity, { key, encoding = 'compressed' } = {}) {
    const body = { identity: checked(identity), proof: true };
    const shares = await this.#ask(masterKeys(this.#config, key), async (dta, pinned, signal) => {
      const { share, proof } = await dta.issue('/v1/client-shares', pinned, body, signal);
      mpin('check-client-share', pinned.suite, pinned.commitment, dta.proofContext(pinned), proof, identity, share);
      return share;
    });
    return this.#combined('g1', encoding, shares);
  }

  /** @param {Options} [options] @returns {Promise<Buffer>} */
  async serverShare({ key, encoding = 'compressed' } = {}) {
    const shares = await this.#ask(masterKeys(this.#config, key), async (dta, pinned, signal) => {
      const { share } = await dta.issue('/v1/server-shares', pinned, {}, signal);
      mpin('check-server-share', pinned.commitment, share);
      return share;
    });
    return this.#combined('g2', encoding, shares);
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
      const chunk = new PermitChunk(wanted.slice(start, start + step), dates, encoding);
      const fetch = this.#withKey(keys, (dta, pinned, signal) => chunk.fetch(dta, pinned, signal));
      if (this.#members) yield* await this.#members.firstCombined(fetch, ({ shares }) => !shares.length, chunk);
      else yield* await chunk.combine(await this.#each(fetch));
    }
  }

  /**
   * Revokes the identity at every D-TA, even if one of them fails. After an error, call it again.
   * In a group it succeeds once no t parties would give a permit.
   * @param {string} identity
   * @param {{onLacking?: (dta: string, reason: string) => void}} [options] `onLacking` is called for each member of a
   *   group that has not confirmed the revocation.
   * @returns {Promise<string>} The first day on which the device cannot sign in.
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
   * Fetches the server share, and returns the server's side of a sign-in with `dta-client/browser`.
   * @param {Store} store Keeps devices, attempt counters and challenges.
   * @param {object} [options]
   * @param {string} [options.key] The key that new devices get. By default the oldest pinned key.
   * @param {string[]} [options.otherKeys] During a rotation, the devices under these keys can sign in too.
   * @param {boolean} [options.wait] With `false` the call returns even if a D-TA is down, and sign-ins throw `Unavailable`
   *   until it is back.
   * @param {boolean} [options.fetchShare] With `false` only a sign-in fetches the share. That suits a job that renews
   *   permits or revokes.
   * @returns {Promise<LoginServer>}
   */
  async loginServer(store, { key, otherKeys = [], wait = true, fetchShare = true } = {}) {
    if (!Array.isArray(otherKeys)) throw new TypeError("otherKeys: expected a list, such as ['k1']");
    // A public server share would give away the PIN of every stolen device token.
    for (const { customer } of this.#config.dtas) {
      if (customer?.endsWith('-machines')) {
        const what = `the customer ${customer} is for machine credentials, so its server share is public`;
        throw new ConfigError(`${what}; register a separate customer for people`);
      }
    }

    const keys = [key, ...otherKeys].map((which) => this.#loginKey(which));
    const server = new LoginServer(store, {
      keys,
      limits: () => this.#limits(key),
      revoke: (identity, options) => this.revoke(identity, options),
    });
    if (!fetchShare) return server;

    /** @param {unknown} error */
    const warn = (error) => {
      if (!(error instanceof Unavailable)) throw error;
      process.emitWarning(error.message);
    };
    await Promise.all(keys.map(({ serverShare }) => (wait ? serverShare.fetch() : serverShare.get().catch(warn))));
    return server;
  }

  /** @param {string} [key] @returns {import('./login.js').LoginKey} */
  #loginKey(key) {
    const pinned = masterKeys(this.#config, key);
    if (pinned[0].suite !== 'RO') throw new ConfigError(`a login server needs master keys of the suite RO, not ${pinned[0].suite}`);

    const { group, dtas } = this.#config;
    const commitments = group ? [group.commitment] : pinned.map((one) => one.commitment);
    return {
      name: mpin('add-g1', 'compressed', ...commitments).toString('hex'),
      serverShare: new ServerShare(() => this.serverShare({ key }), dtas.map(({ name }) => name).join(' or ')),
      sealedShares: (identity, recipient) => this.#sealedShares(pinned, identity, recipient),
      permits: async (identities, day, limits) => {
        /** @type {Record<string, import('./login.js').Issued>} */
        const issued = Object.fromEntries(identities.map((identity) => [identity, { permits: [], revokedFrom: 0 }]));
        for await (const given of this.timePermits(identities, { firstDay: dateAt(day * DAY_MS), key, ...limits })) {
          if ('share' in given) issued[given.identity].permits.push(given.share.toString('hex'));
          else if (given.requestedFrom) issued[given.identity].revokedFrom = Date.parse(given.requestedFrom) / DAY_MS;
        }
        return issued;
      },
    };
  }

  /**
   * What all D-TAs allow, or the t parties of a group that allow most. One member cannot shorten the window.
   * @param {string} [key]
   */
  async #limits(key) {
    const given = await this.#ask(masterKeys(this.#config, key), (dta, _, signal) => limitsAt(dta, signal), { wantsSpares: true });
    const offers = [...given].map(([{ pins }, limits]) => ({ party: pins.number, ...limits })).sort((a, b) => a.days - b.days);

    const { group } = this.#config;
    while (group && new Set(offers.slice(1).map(({ party }) => party)).size >= group.threshold) offers.shift();
    return { days: offers[0].days, atOnce: Math.min(...offers.map(({ atOnce }) => atOnce)) };
  }

  /**
   * Client shares that only the device can open, in the form of `Shares` in login/page/src.
   * @param {MasterKey[]} keys @param {string} identity @param {string} recipient
   */
  async #sealedShares(keys, identity, recipient) {
    const body = { identity, recipient, proof: true };
    const given = await this.#ask(
      keys,
      async (dta, pinned, signal) => ({
        dta: dta.pins.name,
        number: dta.pins.number,
        commitment: pinned.commitment,
        context: dta.proofContext(pinned),
        ...(await dta.sealed('/v1/client-shares', pinned, body, signal)),
      }),
      { wantsSpares: true },
    );

    const shares = [...given.values()];
    return this.#config.group ? { ...this.#config.group, shares } : shares;
  }

  /**
   * The answers of all D-TAs, or of the first t parties of a group.
   * @template T
   * @param {MasterKey[]} keys @param {(dta: Dta, key: MasterKey, signal?: AbortSignal) => Promise<T>} call
   * @param {{wantsSpares?: boolean}} [options] As for `Members.first`.
   */
  #ask(keys, call, { wantsSpares = false } = {}) {
    const ask = this.#withKey(keys, call);
    return this.#members?.first(ask, wantsSpares) ?? this.#each(ask);
  }

  /**
   * @template T
   * @param {MasterKey[]} keys @param {(dta: Dta, key: MasterKey, signal?: AbortSignal) => Promise<T>} call
   */
  #withKey(keys, call) {
    return believed((dta, signal) => call(dta, keys[this.#dtas.indexOf(dta)], signal));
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

  /** @param {'g1' | 'g2'} curve @param {string} encoding @param {Map<Dta, string>} shares */
  #combined(curve, encoding, shares) {
    if (!this.#members) return mpin(`add-${curve}`, encoding, ...shares.values());
    // The machines of one party give the same share.
    const ofParties = new Map([...shares].map(([{ pins }, share]) => [String(pins.number), share]));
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

/** @param {Dta} dta @param {AbortSignal} [signal] @returns {Promise<import('./login.js').Limits>} */
async function limitsAt(dta, signal) {
  const { reply } = await dta.get('/v1/authority', signal);
  const { permit_days: days, permits_at_once: atOnce } = reply.customer?.limits ?? {};
  if (![days, atOnce].every((limit) => Number.isInteger(limit) && limit > 0)) {
    throw new Error('its reply does not have the documented form');
  }
  return { days: Math.min(days, atOnce, 31), atOnce };
}

/** @param {string} first @param {number} days */
function datesFrom(first, days) {
  if (!isDay(first)) throw new RangeError('firstDay: expected YYYY-MM-DD');
  if (!Number.isInteger(days) || days < 1 || days > 31) throw new RangeError('days: expected 1 to 31');
  return Array.from({ length: days }, (_, day) => dateAt(Date.parse(first) + day * DAY_MS));
}
