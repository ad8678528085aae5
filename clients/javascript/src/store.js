// What a login server asks of its store about many keys at once. A site's own store gets only the documented calls.
import { PostgresStore } from './postgres.js';

/** @import { Store } from './login.js' */

/** How many keys one query reads. */
const BATCH = 256;

/**
 * A site's store may mean something else by a method of the same name, and a subclass may change keys or values.
 * @param {Store} store
 * @returns {store is PostgresStore}
 */
const isBuiltin = (store) => Object.getPrototypeOf(store) === PostgresStore.prototype;

/**
 * Yields each identity with the value under `prefix` and that identity.
 * @param {Store} store @param {string} prefix @param {string[]} identities
 * @returns {AsyncIterable<[string, string | undefined]>}
 */
export async function* getMany(store, prefix, identities) {
  for (let start = 0; start < identities.length; start += BATCH) {
    const batch = identities.slice(start, start + BATCH);
    const found = isBuiltin(store) && (await store.getMany(batch.map((identity) => prefix + identity)));

    for (const identity of batch) {
      const value = found ? found.get(prefix + identity) : await store.get(prefix + identity);
      yield [identity, value ? String(value) : undefined];
    }
  }
}

/** Sets keys that do not expire. @param {Store} store @param {Map<string, string>} values */
export async function setMany(store, values) {
  if (isBuiltin(store)) await store.setMany(values);
  else for (const [key, value] of values) await store.set(key, value);
}

/** Yields the identity of every device. @param {Store} store @returns {AsyncIterable<string>} */
export async function* scanDevices(store) {
  if (!store.scan) {
    throw new TypeError('the store has no method scan; add it, or pass renewPermits the identities of your devices');
  }
  for await (const key of await store.scan('device:')) yield identityOf(key);
}

/** Yields at least the identities of this user. @param {Store} store @param {string} user @returns {AsyncIterable<string>} */
export async function* deviceCandidates(store, user) {
  if (!store.scanValues) return yield* scanDevices(store);

  // The Python package escapes the letters outside ASCII, and this one does not.
  const plain = JSON.stringify(user);
  const escaped = plain.replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
  for (const spelling of new Set([plain, escaped])) {
    const keys = isBuiltin(store) ? store.deviceCandidates(spelling) : store.scanValues('device:', spelling);
    for (const key of await keys) yield identityOf(key);
  }
}

/** @param {string} key */
const identityOf = (key) => String(key).replace('device:', '');
