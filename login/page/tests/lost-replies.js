// The network fails around the request that approves a TV or a screen, or that ends something. Ann learns what happened.
import assert from 'node:assert/strict';
import { PIN, addDevice, confirm } from './adding.js';
import { ISSUER, PHONE, browser, click, device, dta, enrol, examine, sees, type } from './stage.js';

const APP = 'https://kiosk.example/';
const UNSURE = 'cannot tell whether that attempt was counted';
dta('app', 'add', 'tv', '--public', '--name', 'Films', '--device-grant');
dta('app', 'add', 'kiosk', '--redirect', APP, '--phone');
const phone = await device(PHONE);
await enrol(phone, dta('user', 'add', 'ann'), PIN);

/** @type {?{ hasEffect: boolean, staysDown: boolean }} */
let nextCut = null;
let isDown = false;
await phone.route('**/api/**', async (route) => {
  if (isDown) return route.abort();
  if (!nextCut || !route.request().url().includes('/api/finish')) return route.continue();
  if (nextCut.hasEffect) await route.fetch();
  [isDown, nextCut] = [nextCut.staysDown, null];
  return route.abort();
});

/** @param {string} path @param {Record<string, string>} fields */
const asTv = async (path, fields) =>
  (await phone.request.post(ISSUER + path, { form: { client_id: 'tv', ...fields } })).json();

/** Returns the TV's next poll. @param {typeof nextCut} cut */
async function approveTv(cut) {
  const { device_code, verification_uri_complete } = await asTv('/device_authorization', {});
  await phone.goto(verification_uri_complete);
  await sees(phone, 'Sign a TV or program in');
  await click(phone, 'Continue');
  nextCut = cut;
  await type(phone, 'sign the TV or program in', PIN);
  return () => asTv('/token', { grant_type: 'urn:ietf:params:oauth:grant-type:device_code', device_code });
}

// The page asks at once. If the network is still down, it asks after the next PIN, or after a reload.
const retype = () => type(phone, UNSURE, PIN);
const cuts = [
  { hasEffect: true, staysDown: false },
  { hasEffect: true, staysDown: true, goOn: retype },
  { hasEffect: true, staysDown: true, goOn: () => phone.reload() },
  { hasEffect: false, staysDown: false, goOn: retype },
];
for (const cut of cuts) {
  const poll = await approveTv(cut);
  if (cut.goOn) {
    await sees(phone, UNSURE);
    if (!cut.hasEffect) assert.equal((await poll()).error, 'authorization_pending');
    isDown = false;
    await cut.goOn();
  }
  await sees(phone, 'The TV or program is signed in to Films');
  assert.ok((await poll()).access_token);
}
const approvals = JSON.parse(dta('user', 'events', 'ann', '--json')).filter(({ what }) => what === 'approved');
assert.equal(approvals.length, cuts.length);

// A screen's digits are lost with the reply. The page says so, and its advice works.
const screen = await device();
await screen.route(`${APP}**`, (route) => route.fulfill({ body: '<main>the kiosk</main>', contentType: 'text/html' }));
const fields = { client_id: 'kiosk', redirect_uri: APP, response_type: 'code', scope: 'openid' };
await screen.goto(`${ISSUER}/authorize?${new URLSearchParams(fields)}`);
/** @param {string} button @param {typeof nextCut} cut */
async function approveScreen(button, cut) {
  await click(screen, button);
  await sees(screen, 'Scan this');
  await phone.goto(`${ISSUER}/#approve=${await screen.innerText('.code')}`);
  await sees(phone, 'Sign another screen in to');
  await click(phone, 'Continue');
  nextCut = cut;
  await type(phone, 'sign the other screen in', PIN);
}
await approveScreen('Use my phone', { hasEffect: true, staysDown: false });
await examine(phone, 'approval-digits-lost', 'choose “Show a new code” there');
await approveScreen('Show a new code', { hasEffect: false, staysDown: false });
await retype();
await sees(phone, 'Type these digits');
await type(screen, 'Scan this', await phone.innerText('.code'));
await sees(screen, 'the kiosk');
await click(phone, 'Done');

// A removal and a new code can simply be repeated.
await addDevice(phone, 'Tablet');
await phone.reload();
await click(phone, 'Remove: Tablet');
nextCut = { hasEffect: true, staysDown: false };
await type(phone, 'signed out at once', PIN);
await retype();
await sees(phone, 'You are signed in');
assert.equal(await phone.locator('li').count(), 1);

await click(phone, 'Add a device');
nextCut = { hasEffect: true, staysDown: false };
await type(phone, 'confirm with your PIN', PIN);
await sees(phone, UNSURE);
await confirm(phone, UNSURE, 'Scan this');

// That code enrols nothing after "Done" and "Sign out everywhere".
const link = `${ISSUER}/#code=${await phone.innerText('.code')}`;
await screen.goto(link);
await sees(screen, 'choose a PIN');
for (const button of ['Done', 'Where you are signed in', 'Sign out everywhere']) await click(phone, button);
await sees(phone, 'Sign out everywhere?');
await click(phone, 'Sign out everywhere');
await sees(phone, 'You are signed out everywhere');
await type(screen, 'choose a PIN', PIN);
await type(screen, 'Repeat the PIN', PIN);
await sees(screen, 'This invitation is mistyped, used or expired');
await browser.close();
