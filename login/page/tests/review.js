// Hana at the help desk revokes Kim's stolen phone. Then a D-TA blocks a device, and those added from it need review.
import assert from 'node:assert/strict';
import { setTimeout } from 'node:timers/promises';
import { addDevice, choosePin, confirm } from './adding.js';
import { DESK, member, said, user } from './desk.js';
import { PHONE, browser, click, device, dta, examine, sees } from './stage.js';

/** @param {(device: { state: string, needs_review: boolean }) => boolean} isWanted @returns {string[]} */
const labels = (isWanted) => user('kim').devices.flatMap((one) => (isWanted(one) ? [one.label] : []));
const isDegraded = () => dta('status', '--json').includes('devices-unreviewed');

const laptop = await device(PHONE);
await laptop.goto(dta('user', 'add', 'kim'));
await choosePin(laptop, 'Laptop');
const phone = await addDevice(laptop, 'Phone');
const tablet = await addDevice(phone, 'Tablet');
await addDevice(phone, 'Thief');

const hana = await member('hana', 'desk');
await hana.goto(`${DESK}/user?name=kim`);
await hana.getByRole('link', { name: /^Revoke: “Phone”/ }).click();
await examine(hana, 'console-line', 'these devices are revoked too');
await hana.getByLabel('Keep “Tablet”').check();
await click(hana, 'Revoke permanently');
await sees(hana, 'revoked');
assert.deepEqual(
  labels(({ state }) => state === 'active'),
  ['Laptop', 'Tablet'],
);
assert.ok(!isDegraded());
assert.equal(await hana.getByRole('link', { name: /^Revoke: “Phone”/ }).count(), 0);

for (const label of ['One', 'Two', 'Three']) await addDevice(tablet, label);
const { identity } = user('kim').devices.find(({ label }) => label === 'Tablet');
dta('request', 'revoke', '--config', 'customer.toml', '--identity', identity, '--dta', 'one');
// An enrolment makes the verifier read the D-TAs' lists at once.
await addDevice(laptop, 'Unrelated');
while (!isDegraded()) await setTimeout(100);
assert.match(dta('user', 'list'), /kim +to review/);
assert.match(said('user', 'revoke', 'kim', 'Unrelated'), /may be a thief's still works for 1 user\./);

await hana.goto(DESK);
await sees(hana, 'was added from a revoked one');
await click(hana, 'Devices to review');
await examine(hana, 'console-to-review', 'from “Tablet”');
await hana.getByRole('link', { name: 'kim' }).first().click();
await examine(hana, 'console-keep', 'Revoke it unless its owner has it');
await hana.getByRole('button', { name: /^Keep: .?One/ }).click();
await sees(hana, 'was kept');

await laptop.reload();
await examine(laptop, 'devices-review', 'Remove it unless it is yours');
await click(laptop, 'Keep: Two');
await confirm(laptop, 'Confirm only if you have this device', 'You are signed in');
assert.deepEqual(
  labels((one) => one.needs_review),
  ['Three'],
);

dta('user', 'keep', 'kim', 'Three');
assert.ok(!isDegraded());
await browser.close();
