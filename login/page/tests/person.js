// Alice at a desktop, in English and by keyboard alone; and on a phone, in German and by touch.
import assert from 'node:assert/strict';
import { ISSUER, PORT, browser, device, dta, examine, forTheManual, pictureOf, sees, serve, type } from './stage.js';

const [PIN, APP] = ['904711', `http://localhost:${PORT}/`];
dta('app', 'add', 'example', '--public', '--redirect', APP, '--logout-redirect', APP);
dta('app', 'add', 'vpn', '--radius');
await serve(PORT, 'app', 'example', '--issuer', ISSUER, '--port', PORT, '--ca-file', 'etc/dta/login/ca.pem');
const desktop = await device({ viewport: { width: 1024, height: 700 } });
const phone = await device({ viewport: { width: 390, height: 780 }, hasTouch: true, locale: 'de-AT' });
const [sent, complaints] = [[], []];
for (const context of [desktop.context(), phone.context()]) {
  context.on('request', (request) => sent.push(`${request.url().split('#')[0]} ${request.postData()}`));
  context.on('weberror', (error) => complaints.push(error.error()));
  context.on(
    'console',
    (line) => line.type() === 'error' && !line.text().includes('Failed to load') && complaints.push(line.text()),
  );
}

async function tabTo(name, key) {
  const focused = () =>
    desktop.evaluate(() => {
      const at = document.activeElement;
      return at.ariaLabel ?? (at.labels?.[0] ?? at).textContent;
    });
  for (let tabs = 0; (await focused()) !== name; tabs++) {
    assert.ok(tabs < 30, `the keyboard does not reach ${name}`);
    await desktop.keyboard.press('Tab');
  }
  if (key) await desktop.keyboard.press(key);
}
const choose = (name) => tabTo(name, 'Enter');
async function tap(name) {
  // The page ignores the second tap of a double tap, and a person reads before the next one.
  await phone.waitForTimeout(600);
  await phone.getByRole('button', { name, exact: true }).tap();
}
async function pad(text, pin, button) {
  await sees(phone, text);
  for (const sign of pin) await phone.locator('.pad').getByText(sign).tap();
  await tap(button);
}

// The first device.
const invitation = dta('user', 'add', 'Alice');
await desktop.goto(invitation);
await examine(desktop, 'choose', 'Alice, choose a PIN');
await sees(desktop, 'Is this your usual browser?');
await desktop.context().grantPermissions(['clipboard-read', 'clipboard-write']);
await desktop.keyboard.press('Shift+Tab');
await choose('Copy link');
await sees(desktop, 'The link is copied');
assert.equal(await desktop.evaluate(() => navigator.clipboard.readText()), invitation);
await tabTo('PIN (6 digits)');
await type(desktop, 'choose a PIN', '123456');
await type(desktop, 'too easy to guess', PIN);
await type(desktop, 'Repeat the PIN', '904712');
await type(desktop, 'were not the same', PIN);
await examine(desktop, 'repeat', 'Repeat the PIN');
await type(desktop, 'Repeat the PIN', PIN);
await sees(desktop, 'You are signed in as Alice');
assert.equal(desktop.url(), `${ISSUER}/`);
await choose('Sign out');
await examine(desktop, 'signed-out', 'You are signed out');

// An application in two tabs. A PIN that is too short costs no try.
await desktop.goto(APP);
const tab = await desktop.context().newPage();
const fetched = [];
tab.on('request', (request) => request.resourceType() === 'fetch' && fetched.push(request.url().split('/').pop()));
// The page does not wait for the context before it asks for its words.
const words = tab.waitForRequest('**/words/en.json');
await tab.route('**/api/context', (route) => words.then(() => route.continue()));
await tab.goto(APP);
await desktop.bringToFront();
await type(desktop, 'continue to example', '12');
await type(desktop, 'The PIN has 6 digits', '111111');
await examine(desktop, 'wrong', 'Wrong PIN. 2 attempts left on this device.');
assert.match(await desktop.locator('main').ariaSnapshot(), /textbox "PIN \(6 digits\)".*\n.*alert: Wrong PIN/);
await type(desktop, 'Wrong PIN', PIN);
await examine(desktop, 'news', '1 wrong PIN was typed');
await sees(tab, 'Alice, your PIN');
await tab.keyboard.type(PIN);
forTheManual('pin-page', await pictureOf(tab));
assert.deepEqual(fetched.splice(0).sort(), ['context', 'en.json', 'page.wasm', 'permit']);
await tab.keyboard.press('Enter');
await sees(tab, 'You are signed in as Alice');
assert.deepEqual(fetched, ['begin', 'finish?onward'], 'the browser waits twice after the PIN');
await tab.close();
await choose('Continue');
await examine(desktop, 'application', 'D-TA two');

// A second device, which comes from the application and ends there.
await choose('Your devices');
await sees(desktop, 'This device');
await choose('Add a device');
await sees(desktop, 'can set up a device that signs in as you');
await type(desktop, 'confirm with your PIN', PIN);
await examine(desktop, 'add', 'Scan this');
await phone.goto(invitation);
await examine(phone, 'phone-used', 'wählen Sie „Gerät hinzufügen“');
await phone.goto(APP);
await examine(phone, 'phone-code', 'Haben Sie eine Einladung?');
await tap('Einladung per E-Mail anfordern');
await examine(phone, 'phone-mail', 'Benutzername');
await type(phone, 'Benutzername', 'nobody');
await sees(phone, 'Postfach');
await tap('Zurück');
await type(phone, 'Code oder Link', invitation);
await sees(phone, 'gilt nur einmal');
await phone.getByLabel('Code oder Link').fill((await desktop.innerText('.code')).toLowerCase());
await tap('Weiter');
await pad('wählen Sie eine PIN', '0081⌫255', 'Weiter');
await phone.getByLabel('Name dieses Geräts').fill('<b>Handy</b>');
await pad('Dieselbe PIN', '008255', 'Gerät einrichten');
await examine(phone, 'phone-replace', 'Ersetzt dieses Gerät');
await sees(phone, 'wird sofort abgemeldet');
await tap('Nein, alle behalten');
await phone.getByRole('link', { name: 'Sign out' }).tap();
await examine(phone, 'phone-pin', 'Alice, Ihre PIN');
assert.equal(await phone.getAttribute('[type=password]', 'inputmode'), 'none');

// It is announced, lost, and told so.
await examine(desktop, 'added', '“<b>Handy</b>” was added');
await choose('Done');
await examine(desktop, 'account', '<b>Handy</b>');
await choose('One-time password');
await sees(desktop, 'a password that signs you in to');
await type(desktop, 'confirm with your PIN', PIN);
await sees(desktop, '“<b>Handy</b>” was added');
await choose('Continue');
await examine(desktop, 'password', 'VPN');
await choose('Done');
await sees(desktop, 'This device');
await choose('Remove: <b>Handy</b>');
await examine(desktop, 'remove', 'signed out at once');
assert.ok(await desktop.getByLabel('It is lost or stolen').isChecked());
await type(desktop, 'signed out at once', PIN);
await sees(desktop, 'This device');
await pad('Ihre PIN', '008255', 'Anmelden');
await examine(phone, 'phone-revoked', 'widerrufen');
await tap('English');
await sees(phone, 'This device was revoked');
await tap('Forget me on this device');
await examine(phone, 'phone-forget', 'cannot be undone');
await tap('Delete my key');
await sees(phone, 'Have an invitation?');

// The browser restarts with that tab, in the language that was chosen. The sample application starts its login again, by the code that the console uses.
await phone.context().clearCookies({ name: /dta-browser-/ });
await phone.reload();
await tap('Back to example');
await sees(phone, 'Have an invitation?');

// Two people at one desktop. One forgets the PIN, and the new device replaces the locked one.
for (const command of ['add', 'invite']) {
  await desktop.goto(dta('user', command, 'Bob'));
  await type(desktop, 'Bob, choose a PIN', PIN);
  await type(desktop, 'Repeat the PIN', PIN);
  if (command === 'invite') break;
  await sees(desktop, 'signed in as Bob');
  await desktop.goto(`${ISSUER}/logout`);
  await examine(desktop, 'logout', 'Sign out?');
  await choose('Sign out');
  await sees(desktop, 'You are signed out');
  await choose('Sign in');
  await examine(desktop, 'who', 'Who is signing in?');
  await choose('Bob');
  for (const text of ['Bob, your PIN', '2 attempts left', 'locks this device permanently'])
    await type(desktop, text, '000000');
  await sees(desktop, 'locked after too many');
}
await sees(desktop, 'signed in as Bob');
assert.deepEqual(
  JSON.parse(dta('user', 'show', 'bob', '--json')).devices.map(({ state }) => state),
  ['removed', 'active'],
);

await desktop.goto(`${ISSUER}/authorize?client_id=example&redirect_uri=https://evil.example`);
await examine(desktop, 'problem', 'has not registered');

// Where each of Alice's secrets went.
const { token, mpin_id, exportable } = await desktop.evaluate(async () => {
  const all = await (await import('/device.js')).locals();
  const { token, device, signer } = all.find(({ name }) => name === 'Alice');
  const { key, iv, sealed } = token;
  return {
    token: [...new Uint8Array(await crypto.subtle.decrypt({ name: 'AES-GCM', iv }, key, sealed))],
    mpin_id: device.mpin_id,
    exportable: signer.extractable || key.extractable,
  };
});
const carriers = (secret) => [
  ...new Set(sent.filter((line) => line.match(secret)).map((line) => line.split(' ')[0].split('/').pop())),
];
assert.deepEqual(carriers(`\\b${PIN}\\b|${Buffer.from(token).toString('hex')}`), []);
assert.deepEqual(carriers(invitation.split('=')[1]), ['invitation', 'enrol']);
assert.deepEqual(carriers(mpin_id), ['enrol', 'permit', 'begin', 'admission']);
assert.ok(!exportable && sent.every((line) => line.startsWith(ISSUER) || line.startsWith(APP)));

// The browser deletes the site's storage and keeps its cookies, as Safari does. No mail would come, so none is offered.
await desktop.evaluate(() => new Promise((done) => (indexedDB.deleteDatabase('dta').onsuccess = () => done())));
await desktop.goto(ISSUER);
await examine(desktop, 'lost', 'This browser has deleted your key');
assert.equal(await desktop.getByRole('button', { name: 'Send me an invitation' }).count(), 0);
await choose('Deutsch');
await sees(desktop, 'hat Ihren Schlüssel gelöscht');
assert.deepEqual(complaints, []);
await browser.close();
