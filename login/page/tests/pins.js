// Alice changes her PIN, forgets it, and opens her invitation again, on a site with its own name, logo and texts.
import assert from 'node:assert/strict';
import { isGuessable } from '../web/guessable.js';
import { ISSUER, browser, click, device, dta, enrol, examine, sees, type } from './stage.js';

for (const pin of [
  '963852',
  '987456',
  '1470',
  '0000',
  '1234',
  '4321',
  '1212',
  '2580',
  '1984',
  '000000',
  '123456',
  '654321',
  '123123',
  '112233',
  '123321',
  '696969',
  '159753',
  '12345678',
]) {
  assert.ok(isGuessable(pin), pin);
}
const refused = Array.from({ length: 10_000 }, (_, pin) => String(pin).padStart(4, '0')).filter(isGuessable);
assert.ok(refused.length < 400, `${refused.length} of 10,000`);

const [FIRST, SECOND, THIRD] = ['904711', '581306', '370952'];
const page = await device({
  viewport: { width: 1024, height: 700 },
  userAgent: 'Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0',
});
const states = () => JSON.parse(dta('user', 'show', 'alice', '--json')).devices.map(({ state }) => state);
const invitation = dta('user', 'add', 'alice');
await page.goto(invitation);
await type(page, 'choose a PIN', FIRST);
await examine(page, 'storage', 'Firefox will now ask');
await type(page, 'Repeat the PIN', FIRST);
await sees(page, 'You are signed in');
assert.equal(await page.title(), 'Your devices · <Acme>');
assert.equal(
  await page.getByRole('link', { name: 'desk@acme.example' }).getAttribute('href'),
  'mailto:desk@acme.example',
);
await page.waitForFunction(() => document.getElementById('logo').width === 56);

// A thief has copied the token, and knows the PIN.
await page.evaluate(async () => ([window.copy] = await (await import('/device.js')).locals()));
await click(page, 'Change PIN');
await type(page, 'PIN that you use now', FIRST);
await type(page, 'Choose a new PIN', '111111');
await examine(page, 'guessable', 'too easy to guess');
await type(page, 'Choose a new PIN', SECOND);
await type(page, 'Repeat the PIN', SECOND);
await examine(page, 'changed', 'Your PIN is changed');
assert.deepEqual(states(), ['removed', 'active']);
const theft = await page.evaluate(
  async (pin) =>
    (await import('/device.js')).logIn(window.copy, pin, { to: 'sign-in' }).catch((error) => error.message),
  FIRST,
);
assert.equal(theft, 'removed');

await page.goto(invitation);
await examine(page, 'used', 'This invitation has been used');
await click(page, 'Sign in');
await click(page, 'Sign out');
await click(page, 'Sign in');
await type(page, 'alice, your PIN', FIRST);
await sees(page, 'Wrong PIN');
await click(page, 'I forgot my PIN');
await examine(page, 'forgot', 'Forgot your PIN?');
await sees(page, 'Badge code');
await enrol(page, dta('user', 'invite', 'alice'), THIRD);
assert.deepEqual(states(), ['removed', 'removed', 'active']);

// A change that breaks off before the new device's first login leaves the old PIN.
await click(page, 'Change PIN');
await type(page, 'PIN that you use now', THIRD);
await type(page, 'Choose a new PIN', FIRST);
await page.route('**/api/begin', (route) => route.abort(), { times: 2 });
await type(page, 'Repeat the PIN', FIRST);
await sees(page, 'no connection');
await page.reload();
for (const action of ['Add a device', 'Change PIN']) {
  await click(page, action);
  await sees(page, 'Type your old PIN');
  await click(page, 'Back');
}
dta('user', 'invite', 'alice');
dta('user', 'rename', 'alice', 'alicia');
await page.context().clearCookies();
await page.goto(ISSUER);
await sees(page, 'Type your old PIN');
await page.reload();
await sees(page, 'Type your old PIN');

// Midnight passes while the page waits for the PIN. The page fetches the new permit, and draws a new `x`.
const calls = [];
page.on('request', (request) => request.method() === 'POST' && calls.push(request));
await page.route('**/api/begin', (route) => route.fulfill({ status: 403, json: { error: 'expired' } }), { times: 1 });
await type(page, 'alice, your PIN', THIRD);
await click(page, 'Sign out');
assert.deepEqual(
  calls.slice(0, 4).map((request) => request.url().split('/').pop()),
  ['begin', 'permit', 'begin', 'finish?onward'],
);
assert.notEqual(calls[0].postDataJSON().u, calls[2].postDataJSON().u);
await sees(page, 'You are signed out');

// The warning of the last attempt outlasts a reload, and goes with a right PIN.
const LAST = 'One more wrong PIN locks this device';
await click(page, 'Sign in');
for (const text of ['alicia, your PIN', '2 attempts left']) await type(page, text, SECOND);
await sees(page, LAST);
await page.reload();
await type(page, LAST, THIRD);
for (const button of ['Continue', 'Sign out', 'Sign in']) await click(page, button);
await sees(page, 'alicia, your PIN');
assert.equal(await page.locator('.warn').count(), 0);

// She locks the device, and sets it up again in another tab.
for (const text of ['alicia, your PIN', '2 attempts left', LAST]) await type(page, text, SECOND);
await sees(page, 'permanently locked');
await enrol(await page.context().newPage(), dta('user', 'invite', 'alicia'), FIRST);
await page.getByText('permanently locked').waitFor({ state: 'detached' });
await page.reload();
await click(page, 'Sign out');
await sees(page, 'You are signed out');
await click(page, 'français');
await sees(page, 'alicia, votre <b>PIN</b>');
await browser.close();
