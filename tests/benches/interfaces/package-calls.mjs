// Makes the JavaScript package's calls for packages.py. package_calls.py is its twin, and describes the messages.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { subscribe } from 'node:diagnostics_channel';
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';

const [config, sources] = process.argv.slice(2);
/** @type {typeof import('../../../clients/javascript/src/index.js')} */
const { Client, PostgresStore } = await import(`${sources}/index.js`);
/** @type {typeof import('../../../clients/javascript/src/testing.js')} */
const { TestDevice, sendTo } = await import(`${sources}/testing.js`);
const requireTool = createRequire(new URL('../../../login/page/', import.meta.url));

/** @extends {Map<string, any>} */
class MemoryStore extends Map {
  /** @param {string} key */
  take(key) {
    const value = this.get(key);
    this.delete(key);
    return value;
  }

  /** @param {string} key */
  increment(key) {
    return this.set(key, (this.get(key) ?? 0) + 1).get(key);
  }
}

const client = new Client(config);
/** @type {import('../../../clients/javascript/src/index.js').Store} */
let store;
/** @type {import('../../../clients/javascript/src/login.js').LoginServer} */
let logins;
/** @type {import('../../../clients/javascript/src/testing.js').TestDevice} */
let device;
let serverMs = 0;
let connections = 0;
subscribe('net.client.socket', () => connections++);

/** The CPU time of all threads. */
function cpuMs() {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

/** @type {import('../../../clients/javascript/src/testing.js').Send} */
async function send(step, message) {
  const began = cpuMs();
  const reply = await sendTo(logins, 'ann')(step, message);
  serverMs += cpuMs() - began;
  return reply;
}

const newIdentity = () => randomBytes(32).toString('hex');

/** @type {Record<string, (...values: any[]) => Promise<unknown>>} */
const calls = {
  client_share: () => client.clientShare(newIdentity()),
  server_share: () => client.serverShare(),
  async time_permits(/** @type {string[]} */ identities) {
    const permits = [];
    for await (const permit of client.timePermits(identities)) permits.push(permit);
    assert.equal(permits.length, identities.length);
  },
  revoke: () => client.revoke(newIdentity()),
  async open(/** @type {string} */ kind, /** @type {string} */ address) {
    store = kind === 'PostgresStore' ? new PostgresStore(requireTool('pg'), address) : new MemoryStore();
    logins = await client.loginServer(store);
  },
  enrol: async () => (device = await TestDevice.enrol('4711', send)),
  sign_in: () => device.logIn('4711'),
  get: async () => assert.ok(await store.get(`device:${device.identity}`)),
  devices: async (user) => assert.equal((await logins.devices(user)).length, 1),
  renew_permits: async (identities) => assert.equal((await logins.renewPermits(identities)).renewed, identities.length),
};

for await (const line of createInterface(process.stdin)) {
  const [name, ...values] = JSON.parse(line);
  serverMs = 0;
  connections = 0;
  const began = cpuMs();
  await calls[name](...values);
  // If a device took part, only the server's time counts.
  console.log(JSON.stringify({ ms: serverMs || cpuMs() - began, connections }));
}
