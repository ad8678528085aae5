// Hana at the help desk. Ivan is not of it, and Eve's name is markup.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { appendFileSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { dirname, resolve } from 'node:path';
import { json } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import {
  ISSUER,
  PORT,
  browser,
  click,
  device,
  dta,
  enrol,
  examine,
  forTheManual,
  pictureOf,
  sees,
  serve,
  type,
} from './stage.js';

const [PIN, DESK, EVE] = ['904711', `https://localhost:${PORT}`, '<i>eve</i> & "co"'];
const VERIFIER = 'etc/dta/login/verifier.toml';
const socket = readFileSync(VERIFIER, 'utf8').match(/^operator_socket = (.*)/m)[1];
// The console finds the verifier through a link, which the test can take away. A socket would be created again.
const link = resolve('sockets');
symlinkSync(dirname(socket.slice(1, -1)), link);
writeFileSync(
  'etc/dta/login/console.toml',
  `listen = "127.0.0.1:${PORT}"\nurl = "${DESK}"\nissuer = "${ISSUER}"\nca_file = "ca.pem"\ntls_cert = "tls.pem"\ntls_key = "tls.key"\nverifier_socket = "${link}/console.sock"\n`,
);
appendFileSync(VERIFIER, '[help_desk]\ngroup = "desk"\nprotected_groups = ["admins"]\n');
dta('app', 'add', 'console', '--public', '--redirect', `${DESK}/`);
await serve(PORT, 'console', '--config', 'etc/dta/login/console.toml');
const [hana, other] = [await device({ viewport: { width: 1100, height: 800 } }), await device()];
await enrol(hana, dta('user', 'add', 'hana', '--group', 'desk'), PIN);
await enrol(other, dta('user', 'add', 'ivan', '--email', 'ivan@example.com'), PIN);
await other.goto(DESK);
await sees(other, 'only for members of the group desk');

await hana.goto(DESK);
await examine(hana, 'console-overview', 'D-TA two');
assert.match(await hana.locator('.chart').ariaSnapshot(), /(1 sign-in|2 sign-ins), 0 wrong PINs/);
forTheManual('console', await pictureOf(hana, 'tbody tr:nth-child(3)'));

const events = await hana.getByRole('region', { name: 'Events' }).innerText();
assert.match(
  events,
  /hana signed in to console.\s+Device: “Chrome on Linux” \(\w{12}, set up .*\s+the application, at /,
);
assert.match(events, /\(redirect URIs\): “https:[^]*an operator \(/);
assert.doesNotMatch(events, /uid \d|[[{"]/);

const current = hana.locator('nav [aria-current]');
const red = hana.locator('.bad');
assert.equal(await current.innerText(), 'Overview');
assert.deepEqual(await red.allInnerTexts(), []);

// The verifier is out of reach for a moment.
renameSync(link, `${link}.aside`);
await hana.reload();
await sees(hana, 'no usable answer from the login');
assert.doesNotMatch(await hana.innerText('main'), /os error|\.sock/);
renameSync(`${link}.aside`, link);
await hana.reload();

// A night whose export has left no list.
const notice = hana.getByRole('listitem').filter({ hasText: 'Import of users' });
assert.equal(await notice.count(), 0);
assert.throws(() => dta('user', 'import', 'exported-users'), /cannot read exported-users/);
await hana.reload();
await examine(hana, 'console-import-failed', 'Import of users');
assert.match(await notice.innerText(), /failed at 20/);
assert.match(await notice.locator('.notice').innerText(), /failed at 20/);
assert.match(dta('doctor', '--root', '.'), /WARN import +failed at 20/);
// The command counts in hours, and the socket in seconds. So the next import becomes overdue while Hana works.
const order = request({ socketPath: socket.slice(1, -1), method: 'POST' });
const [answer] = await once(order.end(JSON.stringify({ 'import-ended': { next_within: 1 } })), 'response');
assert.deepEqual([answer.statusCode, await json(answer)], [200, null]);

await click(hana, 'Add a user');
await sees(hana, 'This login service sends no email');
assert.equal(await hana.getByRole('checkbox').count(), 0);
await hana.getByLabel('User name').fill(EVE);
await hana.getByLabel('Full name').fill('Eve Evans');
await hana.getByLabel('Email address').fill('IVAN@example.com');
await click(hana, 'Add and invite');
await examine(hana, 'console-add', 'ivan has this email address already');
await hana.getByLabel('Email address').fill('eve@example.com');
await click(hana, 'Add and invite');
await examine(hana, 'console-invitation', `Show this only to ${EVE}`);
await enrol(other, await hana.innerText('.link'), PIN);

await click(hana, 'Users');
await hana.getByRole('searchbox').fill('%');
await click(hana, 'Search');
await sees(hana, "No user's name or email address matches");
await hana.getByRole('searchbox').fill('EVANS');
await click(hana, 'Search');
await examine(hana, 'console-users', 'eve@example.com');
await click(hana, EVE);
await click(hana, 'Disable');
await click(hana, 'Enable');
await click(hana, /^Revoke: “Chrome on Linux”/);
await examine(hana, 'console-revoke', 'can never sign in again');
await click(hana, 'Revoke permanently');
await examine(hana, 'console-user', 'revoked');
assert.equal(await current.innerText(), 'Users');
assert.deepEqual(await red.allInnerTexts(), []);
assert.equal(await hana.getByRole('button', { name: 'Invite by email' }).count(), 0);
const token = await hana.locator('[name=token]').first().getAttribute('value');
await click(hana, 'Invite with a QR code');
await sees(hana, 'Show this only to');
const done = JSON.parse(dta('user', 'events', EVE, '--json')).filter(({ address }) => address === 'console hana');
assert.deepEqual(
  done.map(({ what }) => what),
  ['user-added', 'invited', 'user-disabled', 'user-enabled', 'revoked', 'invited'],
);

// What the forms do not offer.
const post = async (path, form) => (await hana.request.post(DESK + path, { form, maxRedirects: 0 })).status();
assert.equal(await post('/disable', { name: 'ivan' }), 403);
assert.equal(await post('/disable', { name: 'ivan', token: token.toLowerCase() }), 403);
for (const path of ['/invite', '/disable']) assert.equal(await post(path, { name: 'HANA', token }), 409);
assert.equal(await post('/add', { name: 'mole', groups: 'desk', token }), 200);
assert.equal(await post('/add', { name: 'vole', member_of: 'desk', token }), 409);
for (const [name, why] of Object.entries({
  ivan: /No email was sent. This login service sends no email/,
  mole: /No email was sent, because this user has no email address/,
})) {
  const reply = await hana.request.post(`${DESK}/invite`, { form: { name, mail: 'yes', token } });
  assert.match(await reply.text(), why);
}
assert.deepEqual(JSON.parse(dta('user', 'show', 'mole', '--json')).groups, []);
dta('user', 'set', 'mole', '--group', 'admins');
assert.equal(await post('/disable', { name: 'mole', token }), 409);
assert.match(dta('user', 'show', EVE), /console hana/);
dta('user', 'set', 'hana', '--group', '');
assert.equal(await post('/disable', { name: 'ivan', token }), 403);
dta('user', 'set', 'hana', '--group', 'desk');
await click(hana, 'Sign out hana');
await sees(hana, 'You are signed out');
assert.equal(await post('/disable', { name: 'ivan', token }), 403);
assert.equal(JSON.parse(dta('user', 'show', 'ivan', '--json')).disabled, false);
await hana.goto(`${DESK}/user?name=ivan`);
await type(hana, 'continue to console', PIN);
await sees(hana, 'ivan@example.com');
assert.equal(hana.url(), `${DESK}/user?name=ivan`);

const lastImport = () => JSON.parse(dta('status', '--json')).last_import;
assert.equal(lastImport().due, lastImport().at + 1);
while (!lastImport().overdue) await setTimeout(50);
await hana.goto(DESK);
assert.match(await notice.innerText(), /overdue since 20/);
assert.match(dta('doctor', '--root', '.'), /WARN import +overdue since 20/);

// A form from before her last PIN is shown to her first.
const held = await hana.request.post(`${DESK}/disable`, { form: { name: 'ivan', token }, maxRedirects: 0 });
await hana.goto(DESK + held.headers().location);
await sees(hana, 'Disable ivan.');
assert.equal(JSON.parse(dta('user', 'show', 'ivan', '--json')).disabled, false);
await click(hana, 'Apply the change');
await hana.getByRole('button', { name: 'Enable' }).waitFor();

// Ivan leaves, so the help desk can no longer undo that.
writeFileSync('staff.csv', `name\nhana\n${Array.from({ length: 60 }, (_, at) => `u${at}\n`).join('')}`);
dta('user', 'import', 'staff.csv', '--force');
await click(hana, 'Enable');
await sees(hana, 'ivan was disabled by an import, an administrator or an operator');
await hana.goto(`${DESK}/user?name=ivan`);
await sees(hana, 'Only an administrator or an operator can enable this user');

// The list of users has pages, which keep its filter.
const rowsAt = async (query) => {
  await hana.waitForURL((url) => url.search.endsWith(query));
  return hana.locator('tbody tr').count();
};
await hana.goto(`${DESK}/users`);
await click(hana, 'More users');
assert.equal(await rowsAt('skip=50'), 14);
await click(hana, 'Previous users');
assert.equal(await rowsAt('skip=0'), 50);
for (const [only, rows] of Object.entries({ disabled: 3, locked: 0, 'no-device': 50 })) {
  await hana.locator('[name=only]').selectOption(only);
  await click(hana, 'Search');
  assert.equal(await rowsAt(`only=${only}`), rows);
}
await click(hana, 'More users');
assert.equal(await rowsAt('skip=50'), 10);
await browser.close();
