// Takes a site through twenty wrong PINs at once, a rotation, and a midnight with the D-TA locked.
//   dta dev -- node story.mjs WORKERS COMMAND...
// COMMAND starts the site, and each of its workers prints the site's URL when it is ready.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';

import { TestDevice } from 'dta-client/testing';
import pg from 'pg';

/** @typedef {(step: string, message: object) => Promise<any>} Send */

const [workers, program, ...programArguments] = process.argv.slice(2);
const PIN = '4711';
const DAY = 86_400;

/** @param {string} script */
const sh = (script) => execFileSync('bash', ['-eo', 'pipefail', '-c', script], { stdio: 'pipe', encoding: 'utf8' });
/** @param {number} seconds */
const setSitesAhead = (seconds) => writeFileSync('seconds-ahead', String(Math.round(seconds)));
/** @param {TestDevice} device @param {Send} site */
const logsIn = async (device, site) => assert.equal((await device.logIn(PIN, site)).identity, device.identity);

/** On a slow machine, a worker refuses until its server share has come. @param {Send} site @returns {Send} */
const patiently = (site) => async (step, message) => {
  for (let triesLeft = 20; ; triesLeft--) {
    try {
      return await site(step, message);
    } catch (refusal) {
      if (refusal.reason !== 'unavailable' || !triesLeft) throw refusal;
    }
  }
};

/** @param {string} KEYS The key for new devices, and then the others. @returns {Promise<Send>} */
async function startSite(KEYS) {
  const site = spawn(program, programArguments, { env: { ...process.env, KEYS }, stdio: ['ignore', 'pipe', 'inherit'] });
  process.on('exit', () => site.kill());

  let ready = 0;
  for await (const url of createInterface(site.stdout)) {
    if (++ready === Number(workers)) return (step, message) => post(`${url}/${step}`, message);
  }
  assert.fail('the site did not start');
}

/** @param {string} url @param {object} message */
async function post(url, message) {
  const headers = { 'content-type': 'application/json', connection: 'close' };
  const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(message) });
  const reply = await response.json();
  if (!response.ok) throw Object.assign(new Error(reply.reason), reply);
  return reply;
}

const database = new pg.Pool({ connectionString: process.env.DATABASE_URL });
setSitesAhead(0);

// Of twenty wrong PINs at once, three are judged. The counts stay, and nothing else of those requests does.
const first = await startSite('k1');
const stolen = await TestDevice.enrol(PIN, first);
await logsIn(stolen, first);

const guesses = await Promise.all(Array.from({ length: 20 }, (_, guess) => stolen.answer(String(1000 + guess))));
const refusals = await Promise.all(guesses.map((guess) => first('verify', guess).catch((refusal) => refusal)));
const verdicts = refusals.map(({ reason, triesLeft }) => (reason === 'wrong-pin' ? triesLeft : reason));
assert.deepEqual(verdicts.sort(), [0, 1, 2, ...Array(17).fill('locked')]);
await assert.rejects(stolen.logIn(PIN), { reason: 'locked' });
assert.equal((await database.query('SELECT FROM sessions')).rowCount, 1);

// During a rotation both keys work. A worker that lacks a device's key refuses the device, and that costs no try.
const older = await TestDevice.enrol(PIN, first);
sh(`dta customer rotate acme >>"$DTA_CUSTOMER_CONFIG"`);
const rotating = await startSite('k2 k1');
const newer = await TestDevice.enrol(PIN, rotating);

await logsIn(older, rotating);
await assert.rejects(first('verify', await newer.answer(PIN)), { reason: 'key-changed' });
await assert.rejects(newer.logIn('1000'), { reason: 'wrong-pin', triesLeft: 2 });

// A minute after midnight the D-TA is locked, and devices log in with their kept permits.
const { day } = await rotating('permit', { identity: newer.identity });
assert.equal((await rotating('nightly', {})).renewed, 3);
sh('dta lock');
setSitesAhead((day + 1) * DAY + 60 - Date.now() / 1000);

assert.equal((await rotating('permit', { identity: newer.identity })).day, day + 1);
await logsIn(older, rotating);
await logsIn(newer, rotating);

// Workers that start meanwhile stay up, and serve once the D-TA is unlocked. The D-TA's clock was never ahead.
const late = await startSite('k2');
await assert.rejects(newer.logIn(PIN, late), { reason: 'unavailable' });

setSitesAhead(0);
sh('cd "$DTA_DEV_DIR"; dta unlock --share dev.share --holder-key dev.holder --passphrase-file dev.passphrase');
await logsIn(newer, patiently(late));
await assert.rejects(older.logIn(PIN, late), { reason: 'key-changed' });

console.log('the site has survived');
process.exit();
