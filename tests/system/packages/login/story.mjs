// The example against both servers. login.rs answers each line of this program's output, as Rust's device or server.
/* global self, location, indexedDB, caches, document */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { lstatSync, readFileSync, readdirSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';

import { Client } from 'dta-client';
import { TestDevice } from 'dta-client/testing';

import { enrolled, newKey } from './device.mjs';
import { mpin } from './node_modules/dta-client/src/mpin.js';
import { PYTHON, openBrowser, press, serve } from './stage.mjs';

const fromRust = createInterface(process.stdin)[Symbol.asyncIterator]();
async function rust(side, request) {
  console.log(side, JSON.stringify(request));
  return (await fromRust.next()).value;
}

const inWasm = (request) => mpin('device', Buffer.from(JSON.stringify(request)).toString('hex')).toString('hex');

const sender = (link) => async (step, message) => {
  // A server may close an idle connection while this process computes.
  const headers = { 'content-type': 'application/json', 'x-invitation': link.hash.slice(1), connection: 'close' };
  const response = await fetch(`http://127.0.0.1:${link.port}/${step}`, { method: 'POST', headers, body: JSON.stringify(message) });
  const reply = await response.json();
  if (!response.ok) throw Object.assign(new Error(), reply);
  return reply;
};

/** Whole logins of the browser and of Python's device, each with the server's reply. */
const logins = [];
/** What the browser has seen but must not store, in hex. */
const secrets = [];
const tokens = [];
/** The files of the browser's profile, as they were at several moments. */
const profileFiles = [];

async function aPersonEnrolsLogsInIsLockedAndRevokes(browser, link) {
  const page = await browser.newPage();
  const sent = [];
  page.on('request', (request) => request.method() === 'POST' && sent.push(request));
  await page.addInitScript(() => {
    const draw = crypto.getRandomValues.bind(crypto);
    self.drawn = [];
    crypto.getRandomValues = (bytes) => (self.drawn.push([...draw(bytes)]), bytes);
  });

  await page.goto(link.origin);
  await press(page, 'Enrol', '4711', /open the link/);
  await page.evaluate((hash) => (location.hash = hash), link.hash);
  await press(page, 'Enrol', '4711', /now a device of alice@example.com/);
  await press(page, 'Sign in', '4712', /Attempts left: 2/);
  await press(page, 'Sign in', '4711', /signed in as alice@example.com/);
  await noteWhatItKnows(page, sent);

  // Two logins at once take turns, so that neither finds the last try in use.
  const steps = ['permit', 'challenge', 'verify'];
  assert.deepEqual(await page.evaluate(logInTwiceAtOnce, '4711'), [...steps, ...steps]);

  await press(page, 'Sign in', '1111', /Attempts left: 2/);
  await press(page, 'Sign in', '2222', /Attempts left: 1/);
  await press(page, 'Sign in', '3333', /now locked/);

  await press(page, 'Enrol', '87654321', /now a device/);
  await press(page, 'Sign in', '87654321', /signed in/);
  const { identity } = sent.findLast((request) => request.url().endsWith('/permit')).postDataJSON();
  await press(page, 'Revoke', undefined, /is revoked/);
  await assert.rejects(sender(link)('permit', { identity }), { reason: 'unknown-device' });

  // One member of the group is away, so ask one that has answered before.
  const [{ dta }] = logins.at(-1).shares.shares;
  const listed = await promisify(execFile)('dta', ['request', 'revocations', '--dta', dta]);
  assert.ok(listed.stdout.includes(identity), listed.stdout);
}

/** The first request for persistent storage gets no answer, and the second gets an error. */
async function aNewKeyDeletesNoDeviceAndPersistenceStopsNoEnrolment(browser, link) {
  const page = await browser.newPage();
  const identities = () => page.evaluate(async () => (await (await import('dta-client/browser')).devices()).map(({ identity }) => identity));
  page.on('pageerror', assert.fail);
  await page.goto(link.href);

  await page.evaluate(() => {
    self.answers = [() => new Promise(() => {}), () => Promise.reject(new Error('denied'))];
    navigator.storage.persist = () => self.answers.shift()();
  });
  await press(page, 'Enrol', '4711', /now a device/);

  let [refused] = await identities();
  const refusal = { status: 403, json: { reason: 'key-changed' } };
  await page.route('**/permit', (route) => (route.request().postDataJSON().identity === refused ? route.fulfill(refusal) : route.continue()));
  await press(page, 'Sign in', '4711', /has a new key/);
  await press(page, 'Enrol', '4711', /now a device/);
  assert.equal(await page.evaluate(() => self.answers.length), 0);

  // On a later visit, the page finds the device that works, even if that is not the first.
  [refused] = await identities();
  await page.reload();
  await press(page, 'Sign in', '4711', /signed in/);
  assert.equal((await identities()).length, 2);
}

/** Runs in the page, and returns the steps in the order of their replies. */
async function logInTwiceAtOnce(pin) {
  const { devices, logIn } = await import('dta-client/browser');
  const steps = [];
  const send = async (step, message) => {
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(`/${step}`, { method: 'POST', headers, body: JSON.stringify(message) });
    steps.push(step);
    return response.json();
  };

  const [device] = await devices();
  await Promise.all([logIn(device, pin, send), logIn(device, pin, send)]);
  return steps;
}

async function noteWhatItKnows(page, sent) {
  const stored = await page.evaluate(async () => {
    const done = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
    const database = await done(indexedDB.open('dta-client'));
    const [kept] = await done(database.transaction('devices').objectStore('devices').getAll());
    const places = [...(await indexedDB.databases()).map(({ name }) => name), ...database.objectStoreNames];
    const others = localStorage.length + sessionStorage.length + (await caches.keys()).length + document.cookie.length;
    database.close();
    return { places, others, members: Object.keys(kept), token: kept.token, isExportable: kept.signer.extractable };
  });
  const members = ['user', 'identity', 'token', 'signer'];
  assert.deepEqual(stored, { places: ['dta-client', 'devices'], others: 0, members, token: stored.token, isExportable: false });
  tokens.push(stored.token);
  // Once the page has deleted a device, the browser may compact its files at any time.
  readProfile();

  // The first seed belongs to the enrolment without an invitation. The others are the second seed, and each `x`.
  const drawn = (await page.evaluate(() => self.drawn)).map((bytes) => Buffer.from(bytes).toString('hex'));
  secrets.push(...drawn);

  let login = {};
  for (const request of sent.slice(1)) {
    const message = request.postDataJSON();
    const reply = await (await request.response()).json();
    login = { ...login, ...message, ...reply, reply };
    if (!message.proof) continue;
    logins.push(login);
    secrets.push(login.u, login.v, login.proof);
  }

  secrets.push(login.recipient, (await client.clientShare(login.identity)).toString('hex'));
  assert.equal(login.shares.shares.length, 2);
  for (const { info, enc, ciphertext } of login.shares.shares) {
    const opened = mpin('open', drawn[1], info, enc, ciphertext);
    const { share, proof } = JSON.parse(opened);
    secrets.push(enc, ciphertext, opened.toString('hex'), share, proof);
  }
}

function readProfile(path = 'profile') {
  try {
    const found = lstatSync(path);
    if (found.isFile()) profileFiles.push(readFileSync(path));
    if (found.isDirectory()) for (const name of readdirSync(path)) readProfile(`${path}/${name}`);
  } catch (error) {
    // A running browser removes its temporary files.
    if (error.code !== 'ENOENT') throw error;
  }
}

function theProfileHoldsTokensButNoSecret() {
  readProfile();
  const profile = Buffer.concat(profileFiles);

  const sha256 = (data) => createHash('sha256').update(data).digest();
  const spellings = (bytes) => [bytes, bytes.toString('hex'), bytes.toString('base64url'), bytes.toString('base64')];
  const isStored = (digits) => {
    const bytes = Buffer.from(digits, 'hex');
    return [bytes, sha256(bytes), sha256(digits)].flatMap(spellings).some((spelling) => profile.includes(spelling));
  };
  assert.ok(tokens.every(isStored), 'the search finds what is stored');
  assert.deepEqual(secrets.filter(isStored), []);
}

async function twentyWrongPinsAtOnceGetThreeTries(send) {
  const device = await TestDevice.enrol('4711', send);
  const answers = await Promise.all(Array.from({ length: 20 }, (_, at) => device.answer(String(1000 + at))));
  const refusals = await Promise.all(answers.map((answer) => send('verify', answer).catch((error) => error)));

  const tried = refusals.filter(({ reason }) => reason === 'wrong-pin');
  assert.deepEqual(tried.map(({ triesLeft }) => triesLeft).sort(), [0, 1, 2]);
  assert.equal(refusals.filter(({ reason }) => reason === 'locked').length, 17);
  await assert.rejects(device.logIn('4711'), { reason: 'locked' });

  // A mistake in a test has its own error.
  await assert.rejects(device.logIn('471'), /4 to 8 digits/);
  await assert.rejects(device.logIn('4711', async () => ({ reason: 'revoked' })), /the reply to permit has no `permit`/);
}

async function onlyAWrongPinOfTheDeviceItselfCostsATry(send) {
  const device = await enrolled(send, '4711', inWasm);
  const refuses = (changed, reason, message = /./) => assert.rejects(device.logIn('4712', changed), { reason, message });

  // A stranger knows the identity, and even the token, but has another key.
  for (let round = 0; round < 4; round += 1) await refuses({ key: (await newKey()).privateKey }, 'bad-signature');

  const other = await device.answer('4711');
  await refuses({ proof: other.proof }, 'bad-proof', /^proof: /);
  await refuses({ proof: null }, 'malformed', /^proof: expected 128 hexadecimal digits/);
  for (const [point, fault] of [
    ['c0'.padEnd(96, '0'), 'infinity'],
    [`${'8'.padEnd(95, '0')}1`, 'not on the curve'],
    [`${'8'.padEnd(95, '0')}4`, 'not in the subgroup'],
    ['80', 'expected 96 hexadecimal digits'],
  ]) {
    for (const name of ['u', 'v']) await refuses({ [name]: point }, 'malformed', new RegExp(`^${name}: .*${fault}`));
  }
  for (const step of ['enrol', 'permit', 'challenge', 'verify']) {
    for (const message of [null, [], 'text']) await assert.rejects(send(step, message), { reason: 'malformed' });
  }
  const offTheCurve = { public_key: '04'.padEnd(130, '1'), recipient: '09'.padEnd(64, '0') };
  await assert.rejects(send('enrol', offTheCurve), { message: /^public_key: expected an uncompressed point/ });
  await assert.rejects(send('challenge', { identity: device.identity, day: 1, u: other.v }), { reason: 'expired' });

  await assert.rejects(device.logIn('4712'), { reason: 'wrong-pin', triesLeft: 2 });

  // A challenge works once, even for two copies of an answer that arrive together.
  const outcomes = await Promise.all([other, other].map((answer) => send('verify', answer).catch((error) => error)));
  assert.deepEqual(outcomes.map(({ user, reason }) => user ?? reason).sort(), ['alice@example.com', 'expired']);
}

async function aDeviceOfRustLogsIn(send) {
  const device = await enrolled(send, '4711', (request) => rust('device', request));
  await assert.rejects(device.logIn('4712'), { reason: 'wrong-pin' });
  assert.equal((await device.logIn('4711')).identity, device.identity);
}

const client = new Client();
const links = await Promise.all([serve('node', 'server.mjs'), serve(PYTHON, 'server.py')]);

const browser = await openBrowser('profile');
for (const link of links) await aPersonEnrolsLogsInIsLockedAndRevokes(browser, link);
await aNewKeyDeletesNoDeviceAndPersistenceStopsNoEnrolment(browser, links[0]);
await browser.close();
theProfileHoldsTokensButNoSecret();

const { stdout } = await promisify(execFile)(PYTHON, ['device.py', ...links.map(String)]);
logins.push(...JSON.parse(stdout));

for (const send of links.map(sender)) {
  await twentyWrongPinsAtOnceGetThreeTries(send);
  await onlyAWrongPinOfTheDeviceItselfCostsATry(send);
  await aDeviceOfRustLogsIn(send);
}

// Two devices at two servers each gave a wrong PIN and then the right one. Rust's server comes to the same verdicts.
assert.equal(logins.length, 8);
for (const [at, login] of logins.entries()) {
  assert.equal(login.reply.user ?? login.reply.reason, at % 2 ? 'alice@example.com' : 'wrong-pin');
  assert.equal(await rust('server', login), at % 2 ? 'Accepted' : 'BadPin');
}
process.exit();
