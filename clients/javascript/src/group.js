// Asks the members of a group at once, and continues as soon as enough have answered.
//
// A call that nobody waits for any more is late. It continues for a moment, so a member that is merely the slowest keeps
// its connection, and one that lies is found out. Then it is aborted, because it would keep the process running.
import { Refused, Unverified, reason } from './errors.js';

/** @import { Group } from './config.js' */
/** @import { Dta } from './dta.js' */
/** @template T @typedef {(dta: Dta, signal?: AbortSignal) => Promise<T>} Call */
/**
 * Verifies answers, which costs less for several at once. Both methods throw `Unverified` for a wrong one.
 * @template T, Whole
 * @typedef {{combine(answers: Map<Dta, T>): Promise<Whole>, check(dta: Dta, answer: T): Promise<void>}} Combiner
 */

/** How long a healthy member may lag behind the others. */
const GRACE_MS = 300;
/** How long the other members get once a revocation is in effect. Each must write it to disk and have its HSM sign. */
const FOR_THE_REST_MS = 2000;
/** How long a late call continues. */
const LATE_MS = 1000;
/** How many late calls a member may have. Further ones are aborted at once. */
const MOST_LATE = 64;
const LAGS = 'has not answered yet';

export class Members {
  #group;
  #members;

  /** @param {Group} group @param {Dta[]} dtas */
  constructor(group, dtas) {
    this.#group = group;
    this.#members = dtas.map((dta) => new Member(dta));
  }

  async troubles() {
    // Calls that become late meanwhile do not count, or a busy client would always find some.
    const awaited = this.#members.flatMap(({ late }) => [...late]);
    await linger(awaited, GRACE_MS);
    const named = this.#members.filter(({ trouble, late }) => trouble || awaited.some((call) => late.has(call)));
    return new Map(named.map(({ dta, trouble }) => [dta.pins.name, trouble || LAGS]));
  }

  /**
   * The answers of the first t parties.
   * @template T
   * @param {Call<T>} call
   * @param {boolean} wantsSpares Whether to wait a moment for the other members, because the caller cannot check answers.
   */
  async first(call, wantsSpares) {
    const race = new Race(this.#members, call);
    try {
      await this.#awaitEnough(race, () => false);
      if (wantsSpares) await linger([...race.running.values()], GRACE_MS);
      return race.answers();
    } finally {
      race.abandon();
    }
  }

  /**
   * Combines the first t parties' answers that prove right, or fewer if one of them `isRevoked`.
   * @template T, Whole
   * @param {Call<T>} call @param {(answer: T) => boolean} isRevoked @param {Combiner<T, Whole>} combiner
   */
  async firstCombined(call, isRevoked, combiner) {
    const race = new Race(this.#members, call);
    let verified = new Map();
    try {
      for (;;) {
        const answers = await this.#awaitEnough(race, isRevoked);
        try {
          const whole = await combiner.combine(answers);
          verified = answers;
          return whole;
        } catch (error) {
          const wrong = this.#members.find(({ dta }) => error instanceof Unverified && error.dta === dta.pins.name);
          if (!wrong) throw error;
          race.fail(wrong, error);
        }
      }
    } finally {
      // A member whose answer was not needed must still be found out if it lies.
      race.checkEach((dta, answer) => (verified.has(dta) ? undefined : combiner.check(dta, answer)));
      race.abandon();
    }
  }

  /** @param {Call<string>} call @param {(dta: string, reason: string) => void} [onLacking] */
  async revoke(call, onLacking) {
    const race = new Race(this.#members, call);
    while (race.running.size && !this.#inForce(race.answers())) await race.advance();
    await linger([...race.running.values()], FOR_THE_REST_MS);
    race.abandon();
    const days = race.answers();
    for (const { dta } of this.#members.filter(({ dta }) => !days.has(dta))) {
      onLacking?.(dta.pins.name, race.failed.has(dta) ? reasonOf(dta, race.failed.get(dta)) : LAGS);
    }
    const day = this.#inForce(days);
    if (!day) throw mostTelling(race.errors());
    return day;
  }

  /**
   * Returns the answers once t parties have given one, or one `isRevoked`.
   * @template T
   * @param {Race<T>} race @param {(answer: T) => boolean} isRevoked
   */
  async #awaitEnough(race, isRevoked) {
    for (;;) {
      const good = race.answers();
      const errors = race.errors();
      if (errors.some(saysRevoked)) throw errors.find(saysRevoked);
      if (this.#areEnough([...good.keys()]) || [...good.values()].some(isRevoked)) return good;
      if (!this.#areEnough([...good.keys(), ...race.running.keys()])) throw mostTelling(errors);
      await race.advance();
    }
  }

  /**
   * A party refuses once all its machines do, and k - t + 1 parties that refuse leave fewer than t.
   * @param {Map<Dta, string>} days
   * @returns {string | undefined}
   */
  #inForce(days) {
    const dtas = this.#members.map(({ dta }) => dta);
    const parties = [...numbersOf(dtas)].map((number) => dtas.filter(({ pins }) => pins.number === number));
    const refusing = parties.filter((party) => party.every((dta) => days.has(dta)));
    const from = refusing.map((party) => party.map((dta) => days.get(dta)).sort().at(-1));
    return from.sort()[parties.length - this.#group.threshold];
  }

  /** @param {Dta[]} dtas */
  #areEnough(dtas) {
    return numbersOf(dtas).size >= this.#group.threshold;
  }
}

/** How a member has been doing. */
class Member {
  /** Why its last call failed. */
  trouble = '';
  /** @type {Set<Promise<void>>} */
  late = new Set();

  /** @param {Dta} dta */
  constructor(dta) {
    this.dta = dta;
  }

  /** @param {Promise<void>} call @param {() => void} abort */
  abandon(call, abort) {
    const timer = setTimeout(abort, this.late.size < MOST_LATE ? LATE_MS : 0);
    this.late.add(call);
    call.then(() => {
      clearTimeout(timer);
      this.late.delete(call);
    });
  }
}

/**
 * One call to all members.
 * @template T
 */
class Race {
  /** @type {Map<Dta, Promise<void>>} */
  running = new Map();
  /** @type {Map<Dta, unknown>} */
  failed = new Map();
  /** @type {Map<Dta, T>} */
  #good = new Map();
  #lanes;

  /** @param {Member[]} members @param {Call<T>} call */
  constructor(members, call) {
    this.#lanes = members.map((member) => ({ member, dta: member.dta, limit: new AbortController() }));
    for (const { member, dta, limit } of this.#lanes) this.running.set(dta, this.#run(member, call(dta, limit.signal)));
  }

  /** @param {Member} member @param {Promise<T>} answer */
  async #run(member, answer) {
    const { dta } = member;
    try {
      this.#good.set(dta, await answer);
      member.trouble = '';
    } catch (error) {
      this.fail(member, error);
    }
    this.running.delete(dta);
  }

  /** Records a failed call, or an answer that has turned out to be wrong. @param {Member} member @param {unknown} error */
  fail(member, error) {
    this.#good.delete(member.dta);
    this.failed.set(member.dta, error);
    member.trouble = saysRevoked(error) ? '' : reasonOf(member.dta, error);
  }

  /**
   * Makes `check` a part of each call, whether or not its answer has come.
   * @param {(dta: Dta, answer: T) => unknown} check
   */
  checkEach(check) {
    for (const { member, dta } of this.#lanes) {
      const checked = Promise.resolve(this.running.get(dta)).then(async () => {
        if (this.#good.has(dta)) await check(dta, /** @type {T} */ (this.#good.get(dta)));
      });
      this.running.set(dta, checked.catch((error) => this.fail(member, error)));
    }
  }

  /** Waits for one more outcome. */
  async advance() {
    await Promise.race(this.running.values());
  }

  /** In the order of the file. */
  answers() {
    const good = this.#lanes.filter(({ dta }) => this.#good.has(dta));
    return new Map(good.map(({ dta }) => [dta, /** @type {T} */ (this.#good.get(dta))]));
  }

  /** In the order of the file. */
  errors() {
    return this.#lanes.filter(({ dta }) => this.failed.has(dta)).map(({ dta }) => this.failed.get(dta));
  }

  abandon() {
    for (const { member, dta, limit } of this.#lanes) {
      const call = this.running.get(dta);
      if (call) member.abandon(call, () => limit.abort());
    }
  }
}

/**
 * Waits for these calls, for at most this long.
 * @param {Promise<void>[]} calls @param {number} ms
 */
async function linger(calls, ms) {
  let timer;
  await Promise.race([Promise.all(calls), new Promise((resolve) => (timer = setTimeout(resolve, ms)))]);
  clearTimeout(timer);
}

/** @param {Dta[]} dtas */
const numbersOf = (dtas) => new Set(dtas.map(({ pins }) => pins.number));

/** @param {unknown} error */
export const saysRevoked = (error) => error instanceof Refused && error.signed && error.type === 'revoked';

/**
 * A refusal says more than a failure, because the others will probably refuse too.
 * @param {unknown[]} errors
 */
const mostTelling = (errors) => errors.find((error) => error instanceof Refused && error.signed) ?? errors[0];

/** @param {Dta} dta @param {unknown} error */
const reasonOf = (dta, error) => reason(error).replace(`D-TA ${dta.pins.name}: `, '');
