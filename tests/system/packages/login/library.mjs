// What the example's HTTP cannot show of the JavaScript package.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { Worker } from 'node:worker_threads';

import { Client, newIdentity } from 'dta-client';
import { TestDevice, sendTo } from 'dta-client/testing';

/** The names of the requests that go to the other thread. */
const inThread = [];
const { postMessage } = Worker.prototype;
Worker.prototype.postMessage = function (request) {
  inThread.push(request.split(' ')[0]);
  postMessage.call(this, request);
};

// The signing key comes from memory, and the file names none.
writeFileSync('keyless.toml', readFileSync('customer.toml', 'utf8').replace(/^key_file.*/m, ''));
assert.throws(() => new Client('keyless.toml'), /'key_file' is missing/);
assert.throws(() => new Client('keyless.toml', { signingKey: 'no key' }), /ConfigError: signingKey: expected a private/);
const client = new Client('keyless.toml', { signingKey: readFileSync('customer.key', 'utf8') });

// The event loop neither checks nor adds permits. One request does both, for all D-TAs.
for await (const permit of client.timePermits([newIdentity('ann').identity])) assert.equal(permit.share.length, 48);
assert.deepEqual(inThread, ['combine-permits']);

const values = new Map();
const store = {
  get: async (key) => values.get(key),
  set: async (key, value) => values.set(key, value),
  take: async (key) => [values.get(key), values.delete(key)][0],
  increment: async (key) => values.set(key, (values.get(key) ?? 0) + 1).get(key),
};
await assert.rejects(client.loginServer(new Map()), /the store has no method take/);

// The server share of a customer for machines is public.
writeFileSync('machines.toml', readFileSync('customer.toml', 'utf8').replace('customer = "acme"', 'customer = "acme-machines"'));
await assert.rejects(new Client('machines.toml').loginServer(store), /ConfigError: .* its server share is public/);

const logins = await client.loginServer(store);
await assert.rejects(logins.renewPermits(), /no method scan; add it, or pass renew/);
const send = sendTo(logins, 'ann');
const device = await TestDevice.enrol('4711', send);
assert.deepEqual(await device.logIn('4711'), { user: 'ann', identity: device.identity });

// No pairing is computed unless the store has counted the try.
const { increment } = store;
for (const [broken, raised] of [
  [() => Promise.reject(new Error('the store is down')), /the store is down/],
  [() => undefined, /must return the new count/],
]) {
  store.increment = broken;
  inThread.length = 0;
  await assert.rejects(device.logIn('4711'), raised);
  assert.deepEqual(inThread, ['check-answer']);
}
store.increment = increment;

// A challenge expires, even if the store keeps it.
const late = await device.answer('4711');
const key = `challenge:${late.login}`;
values.set(key, JSON.stringify({ ...JSON.parse(values.get(key)), expires: Math.floor(Date.now() / 1000) - 1 }));
await assert.rejects(logins.verify(late), { reason: 'expired', user: 'ann' });

// A refusal names its device and user, but not to a browser that gets it as JSON.
const wrong = await device.logIn('4712').catch((error) => error);
assert.deepEqual([wrong.identity, wrong.user], [device.identity, 'ann']);
assert.deepEqual({ ...wrong }, { name: 'LoginRefused', reason: 'wrong-pin', triesLeft: 2 });
await assert.rejects(logins.enrol('bob', {}), { reason: 'malformed', user: 'bob' });

// A store may return bytes.
const { get } = store;
store.get = async (key) => values.has(key) && Buffer.from(values.get(key));
assert.equal(typeof (await logins.permit(device)).permit, 'string');
store.get = get;

// A revocation also stops an answer that is being checked.
store.increment = (key) => logins.revoke(device.identity).then(() => increment(key));
await assert.rejects(device.logIn('4711'), { reason: 'unknown-device', user: 'ann' });
store.increment = increment;

// A store that has rolled a wrong PIN back gets no further one checked.
const stolen = await TestDevice.enrol('4711', send);
store.increment = () => 1;
await assert.rejects(stolen.logIn('4712'), { reason: 'wrong-pin' });
await assert.rejects(stolen.logIn('4711'), /rolled back/);

// A restored store costs a right PIN no try.
store.increment = increment;
const restored = await TestDevice.enrol('4711', send);
for (let tries = 0; tries < 2; tries++) await assert.rejects(restored.logIn('4712'), { reason: 'wrong-pin' });
for (const count of ['tries', 'wrong']) values.delete(`${count}:${restored.identity}`);
await assert.rejects(restored.logIn('4711'), /restored/);
assert.ok(!values.has(`tries:${restored.identity}`));
await restored.logIn('4711');
