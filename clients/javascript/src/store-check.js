// Finds stores that would give an attacker more than three attempts: in a site's tests, and while the site runs.
import { randomBytes } from 'node:crypto';

/** @typedef {import('./login.js').Store} Store */
/** @typedef {(work: () => Promise<void>) => PromiseLike<unknown>} Transaction Runs `work`, and rolls back if it throws. */

const ROLLED_BACK =
  "the store's writes are rolled back with the request's transaction, so wrong PINs are not counted; " +
  'use PostgresStore, or give your store a connection of its own';
/** How often the check lets calls race, and how many. */
const ROUNDS = 5;
const CALLS = 8;

/** The store cannot be reached, or breaks one of its rules. The message is for your log, not for the browser. */
export class StoreError extends Error {
  name = 'StoreError';
}

/**
 * Stops a device's sign-ins in this process if the store has lost the device's last wrong PIN.
 *
 * The attempt count cannot show that, because a right PIN in another process resets it too. So a wrong PIN also raises a
 * count that is never reset.
 *
 * A restored database loses wrong PINs too. But it keeps what the failed check has added, so the next check passes.
 */
export class RollbackGuard {
  #store;
  /** @type {Map<string, number>} */
  #counts = new Map();

  /** @param {Store} store */
  constructor(store) {
    this.#store = store;
  }

  /** @param {string} identity */
  async noteWrongPin(identity) {
    this.#counts.set(identity, await this.#store.increment(`wrong:${identity}`));
  }

  /** @param {string} identity */
  async check(identity) {
    const noted = this.#counts.get(identity);
    if (!noted) return;

    // A store's `get` need not be able to read a count.
    const count = await this.#store.increment(`wrong:${identity}`);
    if (count <= noted) {
      this.#counts.set(identity, count);
      throw new StoreError(`a wrong PIN is missing from the store: unless it was just restored, ${ROLLED_BACK}`);
    }
    this.#counts.delete(identity);
  }
}

/**
 * Throws `StoreError` if the store breaks a rule. It writes only keys that begin with `check:`.
 * @param {Store} store
 * @param {{transaction: Transaction | null}} options What your site wraps a request in. Pass null only if there is no such thing.
 * @returns {Promise<void>}
 */
export async function checkStore(store, options) {
  const transaction = options?.transaction;
  if (transaction !== null && typeof transaction !== 'function') {
    throw new TypeError("transaction: expected a function that runs its argument in a request's transaction, or null");
  }
  for (const name of /** @type {const} */ (['get', 'set', 'take', 'increment'])) {
    demand(typeof store?.[name] === 'function', `${name} must be a method`);
  }

  const prefix = `check:${randomBytes(32).toString('hex')}:`;
  const key = `${prefix}value`;
  const counter = `${prefix}count`;
  try {
    await checkValues(store, prefix, key);
    await checkCounts(store, counter);
    if (transaction) await checkRollback(store, key, counter, transaction);
    await checkRaces(store, key, counter);
  } finally {
    await store.take(key);
    await store.take(counter);
  }
}

/** @param {Store} store @param {string} prefix @param {string} key */
async function checkValues(store, prefix, key) {
  demand(!(await store.get(key)) && !(await store.take(key)), 'get and take must return nothing for an unknown key');

  const long = `'Zoë' \\ "🔑" `.repeat(350);
  for (const { value, seconds } of [{ value: 'first', seconds: 120 }, { value: long }]) {
    await store.set(key, value, seconds);
    demand((await store.get(key)) === value, 'get must return the whole value of the last set');
  }

  if (store.scan) {
    const found = [];
    for (const start of [prefix, `${prefix}other`]) {
      for await (const each of await store.scan(start)) found.push(each);
    }
    demand(found.length === 1 && found[0] === key, 'scan must return the whole keys that begin with the prefix');
  }

  demand((await store.take(key)) === long && !(await store.get(key)), 'take must return the value and delete the key');
}

/** @param {Store} store @param {string} counter */
async function checkCounts(store, counter) {
  for (const expected of [1, 2]) {
    demand((await store.increment(counter)) === expected, 'increment must return the new count as a number, from 1 on');
  }

  await store.take(counter);
  demand((await store.increment(counter)) === 1, 'take must delete a count too');
}

/** @param {Store} store @param {string} key @param {string} counter @param {Transaction} transaction */
async function checkRollback(store, key, counter, transaction) {
  await store.set(key, 'challenge', 120);

  let count = 0;
  try {
    await transaction(async () => {
      await store.take(key);
      count = await store.increment(counter);
      throw new Error('checkStore ends this transaction as a refused sign-in would');
    });
  } catch (error) {
    if (!count) throw error;
  }
  if (!count) throw new TypeError('transaction: the function must call its argument, and wait for it');

  if ((await store.increment(counter)) <= count || (await store.get(key))) throw new StoreError(ROLLED_BACK);
}

/** @param {Store} store @param {string} key @param {string} counter */
async function checkRaces(store, key, counter) {
  /** @param {() => unknown} call */
  const race = (call) => Promise.all(Array.from({ length: CALLS }, call));

  for (let round = 0; round < ROUNDS; round++) {
    await store.take(counter);
    const counts = await race(() => store.increment(counter));
    demand(new Set(counts).size === CALLS, 'increment must be one atomic step');

    await store.set(key, 'challenge', 120);
    const taken = await race(() => store.take(key));
    demand(taken.filter(Boolean).length === 1, 'take must be one atomic step');
  }
}

/** @param {boolean} holds @param {string} rule */
function demand(holds, rule) {
  if (!holds) throw new StoreError(`the store's ${rule}`);
}
