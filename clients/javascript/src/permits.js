// Caches each device's future permits, so that it can sign in while a D-TA is down.
//
// A D-TA dates a revocation after the last permit that it has issued. So a cached permit says nothing about a revocation,
// and neither does a request for today's permit. But each day adds a day to the permit window, and a request for that day
// is refused. We therefore ask once a day for the window's last day, however many permits the device has left.
//
// If the refusal names the day that the revocation asked for, the device keeps its permits until that day.
import { DtaError, Refused, reason } from './errors.js';
import { endsWithin } from './issuer.js';
import { getMany, setMany } from './store.js';

/** @import { Issuer, Limits, LoginKey, Store } from './login.js' */
/**
 * A device's permits from `day` on, which is when the D-TAs last answered. A revoked device has none.
 * @typedef {{key: string, day: number, permits: string[]}} Kept
 */

const DAY = 86_400;
/** How long a sign-in that has a cached permit waits for the D-TAs. */
const PATIENCE_MS = 3000;
/** How many devices are renewed before their permits are stored. */
const BATCH = 256;
/** With these problems a D-TA has decided to serve no more. Kept permits bridge only outages. */
const DECISIONS = ['suspended', 'unknown-key', 'key-unknown', 'not-permitted'];
/** After these problems a request for today alone may still succeed. */
const TOO_MUCH = ['wrong-day', 'too-large', 'rate-limited'];

export const today = () => Math.floor(Date.now() / 1000 / DAY);

export class Permits {
  #store;
  #issuer;
  /** @type {Limits & {minute: number} | undefined} */
  #limits;
  /** How many renewals are still running after their sign-ins stopped waiting. */
  #late = 0;

  /** @param {Store} store @param {Issuer} issuer */
  constructor(store, issuer) {
    this.#store = store;
    this.#issuer = issuer;
  }

  /**
   * Returns the permit, or nothing for a revoked device.
   * @param {LoginKey} key @param {string} identity @param {number} day
   * @returns {Promise<string | undefined>}
   */
  async ofDay(key, identity, day) {
    const kept = parse(key, await this.#store.get(`permits:${identity}`));
    const held = since(kept, day);
    if (kept?.day === day && held.length) return held[0];

    const isRevoked = kept?.permits.length === 0;
    const [fallback] = held;
    // One call at a time is enough to find out when a D-TA that hangs is back.
    if (fallback && this.#late) return fallback;

    const call = this.#fill(key, { [identity]: held }, day);
    if (fallback && !(await endsWithin(call, PATIENCE_MS))) {
      this.#late += 1;
      call.catch(warnOfOutage).finally(() => (this.#late -= 1));
      warnOfOutage('the D-TAs have not answered in time');
      return fallback;
    }

    try {
      return (await call)[identity][0];
    } catch (error) {
      if (!(error instanceof DtaError)) throw error;
      if (isRevoked) return undefined;
      if (fallback && !says(error, DECISIONS)) {
        warnOfOutage(error);
        return fallback;
      }
      if (!says(error, TOO_MUCH)) throw error;
      return (await key.permits([identity], day, { days: 1, atOnce: 1 }))[identity].permits[0];
    }
  }

  /**
   * Fetches a new device's permits. If that fails, its first sign-in asks again.
   * @param {LoginKey} key @param {string} identity
   */
  async begin(key, identity) {
    await this.#fill(key, { [identity]: [] }, today()).catch((error) => {
      if (!(error instanceof DtaError)) throw error;
      process.emitWarning(`a new device has no permits yet: ${error.message}`);
    });
  }

  /**
   * Returns the identities that are revoked.
   * @param {LoginKey} key @param {string[]} identities
   */
  async renew(key, identities) {
    this.#limits = undefined;
    const revoked = [];
    for (let start = 0; start < identities.length; start += BATCH) {
      const day = today();
      const { days } = await this.#currentLimits();
      /** @type {Record<string, string[]>} */
      const held = {};
      for await (const [identity, text] of getMany(this.#store, 'permits:', identities.slice(start, start + BATCH))) {
        const kept = parse(key, text);
        // A job that runs again resumes where it stopped.
        if (kept?.day !== day || kept.permits.length < days) held[identity] = since(kept, day);
      }

      const renewed = await this.#fill(key, held, day);
      revoked.push(...Object.keys(held).filter((identity) => !renewed[identity].length));
    }
    return revoked;
  }

  /**
   * Fills the permit window. Stores and returns each device's permits.
   * @param {LoginKey} key @param {Record<string, string[]>} held @param {number} day
   */
  async #fill(key, held, day) {
    const renewed = await fetchWindow(key, held, day, await this.#currentLimits());

    const records = new Map();
    for (const [identity, permits] of Object.entries(renewed)) {
      records.set(`permits:${identity}`, JSON.stringify({ key: key.name, day, permits }));
    }
    await setMany(this.#store, records);
    return renewed;
  }

  async #currentLimits() {
    const minute = Math.floor(Date.now() / 60_000);
    if (this.#limits?.minute !== minute) this.#limits = { ...(await this.#issuer.limits()), minute };
    return this.#limits;
  }
}

/**
 * Permits that were cached under another key count as none.
 * @param {LoginKey} key @param {string | null | undefined} text
 * @returns {Kept | undefined}
 */
function parse(key, text) {
  const kept = JSON.parse(text || '{}');
  return kept.key === key.name ? kept : undefined;
}

/**
 * Returns each device's permits for the window, or for as much of it as its revocation leaves.
 * @param {LoginKey} key @param {Record<string, string[]>} held @param {number} day @param {Limits} limits
 */
async function fetchWindow(key, held, day, { days, atOnce }) {
  /** @type {Record<string, string[]>} */
  const renewed = {};
  for (let daysHeld = 0; daysHeld < days; daysHeld += 1) {
    const identities = Object.keys(held).filter((identity) => Math.min(held[identity].length, days - 1) === daysHeld);
    const given = await key.permits(identities, day + daysHeld, { days: days - daysHeld, atOnce });

    for (const [identity, issued] of Object.entries(given)) {
      const daysLeft = issued.revokedFrom < day + days ? Math.max(0, issued.revokedFrom - day) : 0;
      if (daysLeft > daysHeld) {
        Object.assign(renewed, await fetchWindow(key, { [identity]: held[identity] }, day, { days: daysLeft, atOnce }));
      } else {
        renewed[identity] = [...held[identity].slice(0, issued.permits.length ? daysHeld : daysLeft), ...issued.permits];
      }
    }
  }
  return renewed;
}

/** @param {Kept | undefined} kept @param {number} day */
const since = (kept, day) => (kept && day >= kept.day ? kept.permits.slice(day - kept.day) : []);

/** @param {DtaError} error @param {string[]} problems */
const says = (error, problems) => error instanceof Refused && error.signed && problems.includes(error.type);

/** @param {unknown} error */
const warnOfOutage = (error) => process.emitWarning(`sign-ins use cached permits: ${reason(error)}`);
