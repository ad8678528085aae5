// One chunk of permits: fetched from each D-TA, and then verified and combined in one call of mpin.wasm.
import { Refused, Unverified } from './errors.js';
import { saysRevoked } from './group.js';
import { mpinInThread } from './mpin.js';

/** @import { MasterKey } from './config.js' */
/** @import { Dta } from './dta.js' */
/** @import { Permit, Revoked } from './index.js' */
/**
 * One D-TA's answer. Its signature is verified, but its proof is not yet. The shares are by identity, and then by day.
 * @typedef {{key: MasterKey, revoked: Map<string, Revoked>, shares: string[], proof: string}} PermitReply
 */

export const DAY_MS = 86_400_000;
/** What the module takes in the place of a revoked identity's permit, and of a party's number outside a group. */
const ABSENT = '-';

/** @param {number} ms */
export const dateAt = (ms) => new Date(ms).toISOString().slice(0, 10);

/** @param {string} text */
export const isDay = (text) => !Number.isNaN(Date.parse(text)) && dateAt(Date.parse(text)) === text;

/** A request for no more permits than one proof covers. */
export class PermitChunk {
  #identities;
  #dates;
  #encoding;

  /** @param {string[]} identities @param {string[]} dates @param {string} encoding */
  constructor(identities, dates, encoding) {
    this.#identities = identities;
    this.#dates = dates;
    this.#encoding = encoding;
  }

  /** @param {Dta} dta @param {MasterKey} key @param {AbortSignal} [signal] @returns {Promise<PermitReply>} */
  async fetch(dta, key, signal) {
    const identities = this.#identities;
    const body = { identities, from: this.#dates[0], days: this.#dates.length, proof: true };
    /** @type {{permits: {share: unknown}[], revoked?: {identity: string, requested_from?: string}[], proof: unknown}} */
    let chunk;
    try {
      chunk = await dta.issue('/v1/time-permits', key, body, signal);
    } catch (error) {
      if (!(error instanceof Refused && saysRevoked(error) && identities.length === 1)) throw error;
      return { key, revoked: new Map([revocation(dta, identities[0], error.requestedFrom)]), shares: [], proof: '' };
    }

    const revoked = new Map(chunk.revoked?.map((entry) => revocation(dta, entry.identity, entry.requested_from)));
    const shares = chunk.permits.map(({ share }) => hex(share));
    const due = identities.filter((identity) => !revoked.has(identity));
    if (shares.length !== due.length * this.#dates.length) throw new Error('its permits do not match the request');
    return { key, revoked, shares, proof: shares.length ? hex(chunk.proof) : '' };
  }

  /**
   * Takes the replies of all D-TAs, or of t parties. Throws `Unverified` with the name of one that is wrong.
   * @param {Map<Dta, PermitReply>} replies
   * @returns {Promise<(Permit | Revoked)[]>}
   */
  async combine(replies) {
    const joined = await this.#run([...replies], ({ pins }) => pins.number ?? ABSENT);

    /** @type {Map<string, Revoked>} */
    const revoked = new Map();
    for (const identity of this.#identities) {
      const notices = [...replies.values()].flatMap((reply) => reply.revoked.get(identity) ?? []);
      if (notices.length) revoked.set(identity, notices.reduce(earlier));
    }

    const length = joined.length / ((this.#identities.length - revoked.size) * this.#dates.length);
    const combined = [];
    let start = 0;
    for (const identity of this.#identities) {
      const notice = revoked.get(identity);
      if (notice) {
        combined.push(notice);
        continue;
      }
      for (const day of this.#dates) {
        // A view would give its holder the memory of the other devices' permits.
        const share = Buffer.alloc(length);
        start += joined.copy(share, 0, start);
        combined.push({ identity, day, share });
      }
    }
    joined.fill(0);
    return combined;
  }

  /** Verifies a reply that the group did not need. @param {Dta} dta @param {PermitReply} reply */
  async check(dta, reply) {
    (await this.#run([[dta, reply]], () => ABSENT)).fill(0);
  }

  /**
   * The request is described in clients/wasm/src/permits.rs.
   * @param {[Dta, PermitReply][]} replies @param {(dta: Dta) => number | string} numberOf
   */
  async #run(replies, numberOf) {
    // The proofs are checked against the requested identities and days, not against the labels in the replies.
    const [[, first]] = replies;
    const words = [first.key.suite, this.#dates.map((day) => Date.parse(day) / DAY_MS).join(), this.#identities.join()];
    for (const [dta, { key, revoked, shares, proof }] of replies) {
      let next = 0;
      const places = this.#identities.flatMap((one) => this.#dates.map(() => (revoked.has(one) ? ABSENT : shares[next++])));
      words.push(String(numberOf(dta)), key.commitment, dta.proofContext(key), proof, places.join());
    }

    const answer = await mpinInThread('combine-permits', this.#encoding, ...words);
    const [wrong] = answer;
    if (wrong) throw new Unverified(replies[wrong - 1][0].pins.name, answer.toString('utf8', 1));
    return answer.subarray(1);
  }
}

/** @param {Dta} dta @param {string} identity @param {string} [requestedFrom] @returns {[string, Revoked]} */
function revocation(dta, identity, requestedFrom) {
  if (requestedFrom && !isDay(requestedFrom)) throw new Error('its reply does not have the documented form');
  return [identity, { identity, revokedAt: dta.pins.name, ...(requestedFrom && { requestedFrom }) }];
}

/** @param {Revoked} one @param {Revoked} other */
const earlier = (one, other) => ((other.requestedFrom ?? '') < (one.requestedFrom ?? '') ? other : one);

/** With other characters, one D-TA's text could change the meaning of the module's request. @param {unknown} text */
function hex(text) {
  if (typeof text !== 'string' || !/^[0-9a-f]+$/.test(text)) throw new Error('its reply does not have the documented form');
  return text;
}
