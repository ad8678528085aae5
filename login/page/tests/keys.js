// What a device's token is under: a fingerprint, and a master key that changes twice.
import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { ISSUER, PHONE, browser, device, dta, enrol, examine, sees, type } from './stage.js';

const [PIN, NEXT] = ['904711', '381905'];
const page = await device(PHONE);
const cdp = await page.context().newCDPSession(page);
await cdp.send('WebAuthn.enable');
const plugIn = (hasPrf) =>
  cdp.send('WebAuthn.addVirtualAuthenticator', {
    options: {
      protocol: 'ctap2',
      ctap2Version: 'ctap2_1',
      transport: 'internal',
      hasResidentKey: true,
      hasUserVerification: true,
      isUserVerified: true,
      hasPrf,
    },
  });
const stored = () =>
  page.evaluate(async () =>
    (await (await import(document.querySelector('[src$="device.js"]').src)).locals()).map(
      ({ identity, token, signer }) => [identity, ...new Set([token, signer].map((part) => Object.keys(part).join()))],
    ),
  );
const prompts = () => page.evaluate(() => window.prompts);
async function signIn(pin, text) {
  await page.context().clearCookies();
  await page.goto(ISSUER);
  await type(page, 'ann, your PIN', pin);
  await sees(page, text);
}
const status = () => JSON.parse(dta('status', '--json'));
async function rotate(file) {
  copyFileSync(file, 'etc/dta/login/verifier.toml');
  process.kill(Number(process.env.VERIFIER), 'SIGHUP');
  while (!status().devices_to_move) await setTimeout(50);
}

// As some password managers do, this browser gives the PRF's output as a list of numbers.
await page.addInitScript(() => {
  const { PublicKeyCredential, navigator } = window;
  const [results, get] = [PublicKeyCredential.prototype.getClientExtensionResults, navigator.credentials.get];
  PublicKeyCredential.prototype.getClientExtensionResults = function () {
    const { prf } = results.call(this);
    return { prf: prf?.results ? { ...prf, results: { first: [...new Uint8Array(prf.results.first)] } } : prf };
  };
  window.prompts = 0;
  navigator.credentials.get = (options) => (window.prompts++, get.call(navigator.credentials, options));
});
const plain = await plugIn(false);
await page.goto(dta('user', 'add', 'ann'));
await type(page, 'choose a PIN', PIN);
await page.getByLabel('fingerprint or face').check();
await examine(page, 'third-factor', 'Repeat the PIN');
await page.locator('[type=password]').focus();
await type(page, 'Repeat the PIN', PIN);
await sees(page, 'remove the tick');
assert.equal(await prompts(), 0);
await cdp.send('WebAuthn.removeVirtualAuthenticator', plain);
const finger = await plugIn(true);
await type(page, 'Repeat the PIN', PIN);
await sees(page, 'You are signed in');
const [[enrolled, parts, ...unwrapped]] = await stored();
assert.deepEqual([parts, unwrapped], ['credential,iv,sealed', []]);

// An earlier release kept the signing key beside the token. Such a device renews itself at its next login.
await page.evaluate(async () => {
  const from = (name) => import(new URL(name, document.querySelector('[src$="device.js"]').src));
  const [{ locals }, { lockOf, unwrap }] = [await from('device.js'), await from('wrapping.js')];
  const [local] = await locals();
  const key = await unwrap(await lockOf(local.token), local.signer);
  const signer = await crypto.subtle.importKey('pkcs8', key, { name: 'ECDSA', namedCurve: 'P-256' }, false, ['sign']);
  const done = (request) => new Promise((is) => (request.onsuccess = () => is(request.result)));
  const database = await done(window.indexedDB.open((await window.indexedDB.databases())[0].name));
  const [table] = database.objectStoreNames;
  await done(
    database
      .transaction(table, 'readwrite')
      .objectStore(table)
      .put({ ...local, signer }),
  );
  database.close();
});
assert.equal((await stored())[0].length, 3);
await signIn(PIN, 'You are signed in');
const [[first, ...renewed]] = await stored();
assert.deepEqual([first === enrolled, renewed], [false, [parts]]);

const other = await device();
await enrol(other, dta('user', 'add', 'ben'), PIN);
await rotate('second.toml');
assert.match(dta('status'), /old key +2 devices of 2 users/);
await signIn(PIN, 'You are signed in');
const [[second, kept]] = await stored();
assert.deepEqual([second === first, kept, status().devices_to_move], [false, parts, 1]);
assert.equal(await page.getByRole('listitem').count(), 1);

// After a leak, the move needs another PIN. Ben has missed his.
dta('user', 'remove', 'ben');
await rotate('third.toml');
await signIn(PIN, 'needs a new PIN');
await type(page, 'needs a new PIN', PIN);
await examine(page, 'new-pin', 'That is the PIN you use now');
await type(page, 'needs a new PIN', NEXT);
// The connection breaks just after the move.
await page.route('**/api/begin', (route) =>
  route.request().postDataJSON().purpose.to === 'sign-in' ? route.abort() : route.continue(),
);
await type(page, 'Repeat the PIN', NEXT);
await sees(page, 'no connection');
await page.unrouteAll();
await type(page, 'ann, your PIN', NEXT);
await sees(page, 'You are signed in');
await signIn(PIN, '2 attempts left');

// All that a copy of the profile holds, without the person, and then with a thief's own authenticator.
await cdp.send('WebAuthn.setUserVerified', { ...finger, isUserVerified: false });
await signIn(NEXT, 'was not confirmed');
await cdp.send('WebAuthn.removeVirtualAuthenticator', finger);
await plugIn(true);
await signIn(NEXT, 'was not confirmed');
assert.equal(
  JSON.parse(dta('user', 'show', 'ann', '--json')).devices.find(({ state }) => state === 'active').wrong_in_a_row,
  1,
);
await browser.close();
