// Some days of a site whose workers, in both languages, share one store.
// login.rs carries out each line of this program's output at the D-TAs, and answers with an empty line.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

import { Client } from 'dta-client';
import { TestDevice, sendTo } from 'dta-client/testing';

const linesOf = (stream) => createInterface(stream)[Symbol.asyncIterator]();
const done = linesOf(process.stdin);
async function order(line) {
  console.log(line);
  assert.equal((await done.next()).value, '');
}

let ahead = 0;
const realNow = Date.now;
Date.now = () => realNow() + 1000 * ahead;
async function nextNoon() {
  ahead += 129_600 - (Math.floor(Date.now() / 1000) % 86_400);
  await order(`clock ${ahead}`);
}

const values = new Map();
const store = {
  get: (key) => values.get(key),
  set: (key, value) => void values.set(key, value),
  take: (key) => [values.get(key), values.delete(key)][0],
  increment: (key) => values.set(key, (values.get(key) ?? 0) + 1).get(key),
  scan: (prefix) => [...values.keys()].filter((key) => key.startsWith(prefix)),
  scanValues: (prefix, text) => store.scan(prefix).filter((key) => values.get(key).includes(text)),
};

const python = spawn(`${process.env.ROOT}/target/clients/bin/python`, ['worker.py'], {
  env: { ...process.env, PYTHONPATH: 'lib' },
  stdio: ['pipe', 'pipe', 'inherit'],
});
process.on('exit', () => python.kill('SIGKILL'));
const fromPython = linesOf(python.stdout);

async function inPython(number, method, ...args) {
  for (let line = [ahead, number, method, args]; ; ) {
    python.stdin.write(`${JSON.stringify(line)}\n`);
    const said = JSON.parse((await fromPython.next()).value);
    if (said.error) throw Object.assign(new Error(), said.error);
    if (!said.store) return said.reply;
    line = store[said.store.replace('_v', 'V')](...said.args) ?? null;
  }
}

let started = 0;
const languages = [
  (options = {}, file = 'customer.toml') => new Client(file).loginServer(store, options),
  async (options = {}, file = 'customer.toml') => {
    const number = (started += 1);
    await inPython(number, 'start', file, options);
    const methods = ['enrol', 'permit', 'challenge', 'verify', 'renewPermits', 'nameKey', 'hasOtherKey', 'devices'];
    return Object.fromEntries(methods.map((method) => [method, (...args) => inPython(number, method, ...args)]));
  },
];

const enrol = (server) => TestDevice.enrol('4711', sendTo(server, 'ann'));
const logIn = (server, device) => device.logIn('4711', sendTo(server));
const kept = ({ identity }) => JSON.parse(values.get(`permits:${identity}`));
const refusal = (reason, { identity }) => ({ reason, identity, user: 'ann' });

/** Enrols a device, and leaves its record as 0.6.0 would have. */
async function enrolAsOldRelease(server) {
  const device = await enrol(server);
  const { identity } = device;
  values.set(`device:${identity}`, JSON.stringify({ ...JSON.parse(values.get(`device:${identity}`)), key: undefined }));
  values.delete(`permits:${identity}`);
  return device;
}

/** A server stops waiting for slow D-TAs, and uses their answer at a later call. */
async function eventually(check) {
  for (let left = 300; ; left -= 1) {
    try {
      return await check();
    } catch (error) {
      if (!left) throw error;
      await sleep(200);
    }
  }
}

async function setPolicy(dta, text) {
  writeFileSync('policy.toml', text);
  await order(`${dta} customer policy set acme --file ${resolve('policy.toml')}`);
}

async function anEnrolmentKeepsWhatEveryPolicyAllows() {
  await setPolicy('east', 'permit_window_days = 5\nmax_batch = 4\n');
  await setPolicy('west', 'permit_window_days = 3\n');
  for (const site of sites) site.server = await site.start();

  // Each language serves the devices that the other has enrolled.
  for (const [at, site] of sites.entries()) {
    const { server } = sites[1 - at];
    site.device = await enrol(server);
    site.lost = await enrol(server);
    site.stolen = await enrol(server);
    site.old = await enrolAsOldRelease(server);
    assert.equal(kept(site.device).permits.length, 3);
  }
}

async function aWorkerStartsWhileADtaIsLocked() {
  await order('west lock');
  for (const site of sites) {
    const { start, server, device, old } = site;
    await assert.rejects(start(), { type: 'sealed' });
    site.late = await start({ wait: false });

    const unavailable = { name: 'Unavailable', message: /west: this worker has no server share yet/ };
    await assert.rejects(logIn(site.late, device), unavailable);
    await assert.rejects(site.late.verify(await device.answer('4711')), unavailable);
    await assert.rejects(server.renewPermits(), { type: 'sealed' });
    assert.equal((await (await start({ fetchShare: false })).devices('ann')).length, 8);
    await assert.rejects(server.permit(old), { type: 'sealed' });
  }
  assert.deepEqual(store.scan('tries:'), []);

  await order('unlock');
  for (const { late, device } of sites) await eventually(() => logIn(late, device));
  const share = await new Client().serverShare();
  assert.ok(![...values.values()].join().includes(share.toString('hex')));
}

async function aRevocationHoldsFromTheNextDay() {
  for (const { lost, stolen } of sites) {
    for (const { identity } of [lost, stolen]) await new Client().revoke(identity);
  }
  await nextNoon();

  for (const { server, device, lost, stolen, old } of sites) {
    await eventually(() => assert.rejects(server.permit(lost), refusal('revoked', lost)));
    await assert.rejects(server.challenge({ ...lost, day: kept(lost).day, u: '00'.repeat(48) }), refusal('revoked', lost));

    const identities = [device.identity, stolen.identity, old.identity, old.identity.toUpperCase(), '00'.repeat(32)];
    assert.deepEqual(await server.renewPermits(identities), { renewed: 2, revoked: [stolen.identity], skipped: 1 });
    assert.deepEqual([device, stolen, old].map((one) => kept(one).permits.length), [3, 0, 3]);
  }

  // A second run lists the devices itself, and leaves those alone that the first has renewed.
  for (const { server, device } of sites) {
    values.set(`permits:${device.identity}`, JSON.stringify({ ...kept(device), isUntouched: true }));
    assert.equal((await server.renewPermits()).renewed, 4);
    assert.ok(kept(device).isUntouched);
  }
}

async function keptPermitsBridgeAnOutageButNoSuspension() {
  await nextNoon();
  await order('west customer suspend acme');
  for (const { server, device } of sites) await eventually(() => assert.rejects(server.permit(device), { type: 'suspended' }));
  await order('west customer resume acme');

  // Only the renewal has fetched this day's permits.
  await nextNoon();
  await order('west lock');
  for (const { server, device, stolen } of sites) {
    await logIn(server, device);
    await assert.rejects(logIn(server, stolen), refusal('revoked', stolen));
  }
  await order('unlock');
}

async function aDtaThatHangsStopsNoLogin() {
  // A login that waited for these time-outs would outlast the test.
  writeFileSync('patient.toml', `timeout_seconds = 9999\ndeadline_seconds = 9999\n${readFileSync('customer.toml')}`);
  for (const site of sites) site.patient = await site.start({}, 'patient.toml');

  await order('freeze');
  await Promise.all(sites.map(({ patient, device }) => logIn(patient, device)));
  await order('thaw');

  for (const { patient, device } of sites) {
    await eventually(async () => assert.equal((await patient.permit(device)).day, kept(device).day));
  }
}

/** `other` refuses every step of a login that would succeed at `own`. */
async function refusesTheKey(other, own, device) {
  const answer = await device.answer('4711', sendTo(own));
  const expected = { ...refusal('key-changed', device), message: /enrol it again/ };
  const before = new Map(values);
  before.delete(`challenge:${answer.login}`);

  await assert.rejects(other.permit(device), expected);
  await assert.rejects(other.challenge({ ...device, day: kept(device).day, u: answer.v }), expected);
  await assert.rejects(other.verify(answer), expected);
  assert.deepEqual(values, before);
}

async function aFurtherDtaCostsNoTry() {
  writeFileSync('east.toml', readFileSync('customer.toml', 'utf8').split('[[dta]]').slice(0, 2).join('[[dta]]'));
  for (const { start, server } of sites) {
    const before = await start({}, 'east.toml');
    const device = await enrolAsOldRelease(before);
    await before.renewPermits([device.identity]);

    // Nobody has named the key, but this login shows it.
    await logIn(before, device);
    await refusesTheKey(server, before, device);
  }
}

async function aRotationCostsNoTry() {
  await order('west customer rotate acme');
  await order('pin');
  appendFileSync('customer.toml', '\n[together.old]\neast = "k1"\nwest = "k1"\n[together.new]\neast = "k1"\nwest = "k2"\n');

  for (const { start, server, device, old } of sites) {
    const both = await start({ key: 'new', otherKeys: ['old'] });
    const after = await start({ key: 'new' });
    await assert.rejects(start({ key: 'new', otherKeys: 'old' }), /expected a list/);

    values.delete('key:unnamed');
    await assert.rejects(both.permit(old), /the devices of 0.6.0 name no key/);
    await assert.rejects(both.nameKey(), /on a login server with only their key/);
    await after.renewPermits([old.identity]);
    assert.deepEqual([await server.nameKey(), await after.nameKey(), await server.nameKey()], [true, false, true]);

    // The renewal has left permits of the wrong key for the old device.
    const fresh = await enrol(both);
    for (const one of [device, old, fresh]) {
      await logIn(both, one);
      assert.equal(await both.hasOtherKey(one.identity), one !== fresh);
    }
    await refusesTheKey(after, server, device);
    await refusesTheKey(after, server, old);
    await refusesTheKey(server, after, fresh);

    const identities = [old.identity, fresh.identity];
    assert.deepEqual(await both.renewPermits(identities), { renewed: 2, revoked: [], skipped: 0 });
    assert.deepEqual(await after.renewPermits(identities), { renewed: 1, revoked: [], skipped: 1 });
  }
}

async function eachLanguageListsTheDevicesOfBoth() {
  const user = 'Zoë "🔑"\x7f';
  const expected = [];
  for (const site of sites) {
    site.server = await site.start({ key: 'old' });
    await TestDevice.enrol('4711', sendTo(site.server, `${user} junior`));
    expected.push((await TestDevice.enrol('4711', sendTo(site.server, user))).identity);
  }

  // The record of an earlier release has no time.
  const key = `device:${expected[0]}`;
  values.set(key, values.get(key).replace('enrolled_at', 'other'));
  const seconds = JSON.parse(values.get(`device:${expected[1]}`)).enrolled_at;
  assert.equal(Math.floor(seconds / 86_400), kept({ identity: expected[1] }).day);

  for (const { server } of sites) {
    const listed = await server.devices(user);
    assert.deepEqual(listed.map(({ identity }) => identity), expected);
    assert.deepEqual(listed.map((one) => +new Date(one.enrolledAt ?? one.enrolled_at ?? 0)), [0, 1000 * seconds]);
    assert.deepEqual(await server.devices('Zoë'), []);
  }
}

async function aDatedRevocationHoldsFromItsDay() {
  const revoke = ({ identity }, days) => order(`revoke ${identity} ${Math.floor(Date.now() / 86_400_000) + days}`);
  for (const site of sites) {
    // The window has three days, so the first one's last permits are out already, and the second one's are not.
    site.leavers = [await enrol(site.server), await enrol(site.server), await enrol(site.server)];
    for (const [at, days] of [2, 4, 4].entries()) await revoke(site.leavers[at], days);
  }

  /** The number of permits that each leaver has after the renewal. */
  async function nextDayLeaves(expected, { alone }) {
    await nextNoon();
    for (const { server, leavers } of sites) {
      const identities = leavers.map(({ identity }) => identity);
      for (const some of alone ? identities.map((one) => [one]) : [identities]) await server.renewPermits(some);
      assert.deepEqual(leavers.map((one) => kept(one).permits.length), expected);

      for (const [at, one] of leavers.entries()) {
        await (expected[at] ? logIn(server, one) : assert.rejects(logIn(server, one), refusal('revoked', one)));
      }
    }
  }

  await nextDayLeaves([1, 3, 3], { alone: false });
  for (const { leavers } of sites) {
    values.delete(`permits:${leavers[1].identity}`);
    await revoke(leavers[2], 0);
  }
  await nextDayLeaves([0, 2, 0], { alone: true });
  await nextDayLeaves([0, 1, 0], { alone: false });
  await nextDayLeaves([0, 0, 0], { alone: true });
}

const sites = languages.map((start) => ({ start }));
await nextNoon();
await anEnrolmentKeepsWhatEveryPolicyAllows();
await aWorkerStartsWhileADtaIsLocked();
await aRevocationHoldsFromTheNextDay();
await keptPermitsBridgeAnOutageButNoSuspension();
await aDtaThatHangsStopsNoLogin();
await aFurtherDtaCostsNoTry();
await aRotationCostsNoTry();
await eachLanguageListsTheDevicesOfBoth();
await aDatedRevocationHoldsFromItsDay();
process.exit();
