// Ada's phone is stolen, twice. Then Dora and Emil share a computer.
import assert from 'node:assert/strict';
import { PIN, addDevice, beginAdding, choosePin, confirm } from './adding.js';
import { ISSUER, PHONE, PORT, browser, click, device, dta, enrol, examine, sees, type } from './stage.js';

/** @param {string} name @returns {string[]} */
const working = (name) =>
  JSON.parse(dta('user', 'show', name, '--json')).devices.flatMap(({ state, label }) =>
    state === 'active' ? [label] : [],
  );

const phone = await device();
await phone.goto(dta('user', 'add', 'ada'));
await choosePin(phone, 'Phone');
const own = await addDevice(phone, 'Own', PHONE);
const tablet = await addDevice(phone, 'Tablet');
await own.reload();
await sees(own, 'Tablet');

// Ada's list is loaded. The thief adds a device, and changes the phone's PIN.
await addDevice(phone, 'Thief');
await click(phone, 'Change PIN');
await confirm(phone, 'signs out the applications, TVs', 'Choose a new PIN');
for (const text of ['Choose a new PIN', 'Repeat the PIN']) await type(phone, text, '581306');
await sees(phone, 'Your PIN is changed');

await examine(own, 'devices', 'from “Phone”');
await click(own, 'Remove: Phone');
await examine(own, 'remove-line', 'a thief may have added these');
await own.getByLabel('Also remove “Tablet”').uncheck();
await own.locator('[type=password]').focus();
await type(own, 'a thief may have added these', PIN);
await sees(own, 'The PIN was changed on “Phone”');
assert.deepEqual(working('ada'), ['Own', 'Tablet']);
assert.doesNotMatch(dta('user', 'list'), /to review/);
await click(own, 'Continue');

// "Replace" does the same. Own goes back to the phone too, and stays because it has issued the code.
await addDevice(tablet, 'Thief');
const next = await beginAdding(own, 'Next', PHONE);
await click(next, 'Replace: Tablet');
await examine(next, 'replace-line', 'Also remove “Thief”');
await click(next, 'Replace');
await sees(next, 'You are signed in');
assert.deepEqual(working('ada'), ['Own', 'Next']);

// The device that has just issued the code is not taken for lost.
const spare = await beginAdding(next, 'Spare', PHONE);
await click(spare, 'Replace: Next');
assert.ok(!(await spare.getByLabel('The old device is lost or stolen').isChecked()));
await click(spare, 'Replace');
await sees(spare, 'You are signed in');
assert.deepEqual(working('ada'), ['Own', 'Spare']);

// The device in hand is not taken for lost, and its removal ends with a word.
await click(spare, 'Remove: Spare');
assert.ok(!(await spare.getByLabel('It is lost or stolen').isChecked()));
await confirm(spare, 'signed out at once', 'This device is removed');

// A locked device that is set up again keeps its name, and replaces itself.
await own.context().clearCookies();
await own.goto(ISSUER);
for (const text of ['ada, your PIN', '2 attempts left', '1 attempt left']) await type(own, text, '000000');
await click(own, 'Set up this device again');
await type(own, 'Have an invitation?', dta('user', 'invite', 'ada'));
await type(own, 'choose a PIN', PIN);
await type(own, 'Repeat the PIN', PIN);
await sees(own, 'You are signed in');
assert.deepEqual(await own.locator('li strong').allInnerTexts(), ['Own']);

// At 200 % zoom, a view opens at its heading, and the whole QR code shows. The browser's Back leads to the account.
await own.setViewportSize({ width: 640, height: 360 });
await click(own, 'Add a device');
await confirm(own, 'confirm with your PIN', 'Scan this');
for (const part of ['h1', '.qr']) {
  const { y, height } = await own.locator(part).boundingBox();
  assert.ok(y >= 0 && y + height <= 360, `${part} is from ${y} to ${y + height}`);
}
await own.goBack();
await sees(own, 'You are signed in');

// A disabled user is not told to set the device up again.
dta('user', 'disable', 'ada');
await own.reload();
await examine(own, 'disabled', 'Nothing is wrong with this device');
assert.equal(await own.getByRole('button', { name: 'Set up this device again' }).count(), 0);
await own.getByRole('button', { name: 'Forget me on this device' }).dblclick();
await click(own, 'Back');
dta('user', 'enable', 'ada');
await click(own, 'Try again');
await sees(own, 'ada, your PIN');

// Dora's tab is still open when Emil signs in.
const APP = `http://localhost:${PORT}/`;
dta('app', 'add', 'kiosk', '--redirect', APP, '--phone');
/** @param {string} name */
const sessions = (name) => JSON.parse(dta('user', 'sessions', name, '--json'));

const doras = await device();
await enrol(doras, dta('user', 'add', 'dora'), PIN);
await click(doras, 'Where you are signed in');
await sees(doras, 'End a session');
const emils = await doras.context().newPage();
await enrol(emils, dta('user', 'add', 'emil'), PIN);
await click(doras, 'Sign out everywhere');
await sees(doras, 'Sign out everywhere?');
await click(doras, 'Sign out everywhere');
await sees(doras, 'You are signed in as emil');
assert.equal(sessions('emil').length, 1);

// Emil closes the browser, which keeps only its lasting cookies. Dora's sign-in ends his session all the same.
await doras.context().clearCookies({ name: /dta-session/ });
await doras.reload();
await click(doras, 'dora');
await type(doras, 'dora, your PIN', PIN);
await sees(doras, 'You are signed in as dora');
assert.deepEqual(sessions('emil'), []);

// A refused QR code leaves the screen.
const screen = await device();
const fields = { client_id: 'kiosk', redirect_uri: APP, response_type: 'code', scope: 'openid' };
await screen.goto(`${ISSUER}/authorize?${new URLSearchParams(fields)}`);
await click(screen, 'Use my phone');
await doras.goto(`${ISSUER}/#approve=${await screen.innerText('.code')}`);
await click(doras, 'Not me');
await sees(screen, 'The code was refused');
await browser.close();
