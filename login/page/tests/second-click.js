// Ada administers over TLS, with a slow network, several tabs, and names that are hard to tell apart or to type.
import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { setTimeout } from 'node:timers/promises';
import { DESK, PIN, app, member, stopClock, user } from './desk.js';
import {
  ISSUER,
  PHONE,
  awaitTomorrowsPermits,
  browser,
  click,
  device,
  dta,
  enrol,
  examine,
  sees,
  type,
} from './stage.js';

const WIDE = { width: 1280, height: 800 };
const ada = await member('ada', 'root', { viewport: WIDE });
await ada.goto(DESK);
await sees(ada, 'Latest events');
await awaitTomorrowsPermits();
const [cookie] = (await ada.context().cookies(DESK)).filter(({ name }) => name === '__Host-console-session');
assert.ok(DESK.startsWith('https:') && cookie.secure);

// Two devices with one label, and a name that is longer than any column.
const LONG = 'W'.repeat(64);
dta('user', 'add', 'kim', '--full-name', 'K'.repeat(200), '--email', 'kim@example.com', '--no-mail');
await enrol(await device(), dta('user', 'invite', 'kim', '--no-mail'), PIN);
const laptop = await device();
await laptop.goto(dta('user', 'invite', 'kim', '--no-mail'));
await type(laptop, 'choose a PIN', PIN);
await type(laptop, 'Repeat the PIN', PIN);
await click(laptop, 'No, keep them all');
await sees(laptop, 'You are signed in');
writeFileSync('invitation', dta('user', 'invite', 'kim', '--no-mail'));
const files = ['--invitation', 'invitation', '--pin-file', 'pin', '--ca-file', 'etc/dta/login/ca.pem'];
dta('device', 'enroll', '--device', `${LONG}.device`, ...files);
stopClock(0);

/** @param {string} name @param {string} text */
async function examineAtBothSizes(name, text) {
  await examine(ada, name, text);
  const scrolls = (/** @type {Element[]} */ all) => all.some((one) => one.scrollWidth > one.clientWidth);
  assert.ok(!(await ada.locator('html, .table').evaluateAll(scrolls)), name);
  await ada.setViewportSize(PHONE.viewport);
  await examine(ada, `${name}-phone`, text);
  await ada.setViewportSize(WIDE);
}

await ada.goto(`${DESK}/user?name=kim`);
await examineAtBothSizes('console-long-names', LONG);
const second = user('kim').devices[1].identity.slice(0, 12);
for (const name of ['Devices', 'Sessions', 'Events']) {
  assert.match(await ada.getByRole('region', { name }).innerText(), new RegExp(second), name);
}
await click(ada, new RegExp(`^Revoke: .*${second}`));
await examineAtBothSizes('console-revoke-one-of-two', `“Chrome on Linux” (${second}, set up 20`);

/**
 * The address and the body that a click on this button would send.
 * @param {string} name @returns {Promise<[string, string]>}
 */
const formOf = (name) =>
  ada
    .getByRole('button', { name, exact: true })
    .first()
    .evaluate((/** @type {HTMLButtonElement} */ button) => {
      const fields = new FormData(button.form, button);
      return [button.form.getAttribute('action'), `${new URLSearchParams(fields)}`];
    });
/** @param {[string, string]} form */
async function send([path, data]) {
  const reply = await ada.request.post(DESK + path, { data, maxRedirects: 0 });
  return [reply.status(), reply.headers().location, await reply.text()];
}
const changes = () => JSON.parse(dta('user', 'events', '--json')).filter(({ address }) => address === 'console ada');

// Each form that is sent twice at once, and once more, acts once and shows the same result.
dta('app', 'add', 'notes', '--name', 'Team Notes', '--redirect', 'https://notes.example/');
const forms = [
  ['/add', 'Add and invite', { name: 'neo', member_of: 'sales\nstaff' }],
  ['/user?name=neo', 'Invite with a QR code'],
  ['/user?name=neo', 'Disable'],
  ['/user?name=neo', 'Enable'],
  ['/user?name=neo', 'Add to the group', { group: 'ops' }],
  ['/user?name=neo', 'Remove: neo from sales'],
  ['/describe?name=neo', 'Save', { name: 'neon' }],
  ['/remove?name=neon', 'Remove permanently'],
  [ada.url().slice(DESK.length), 'Revoke permanently'],
  ['/user?name=kim', 'End: The login service, in a browser'],
  ['/app/add', 'Add', { id: 'wiki', redirect: 'https://wiki.example/' }],
  ['/app?id=wiki', 'Save', { name: 'Wiki' }],
  ['/app/secret?id=wiki', 'Replace the secret'],
  ['/app/remove?id=wiki', 'Remove permanently'],
];
const sent = [];
for (const [address, button, typed = {}] of forms) {
  await ada.goto(DESK + address);
  for (const [name, value] of Object.entries(typed)) await ada.locator(`[name=${name}]:visible`).fill(value);
  const [form, before] = [await formOf(button), changes().length];
  const replies = [...(await Promise.all([send(form), send(form)])), await send(form)];
  assert.ok(replies[0][0] < 400, `${button}: ${replies[0]}`);
  assert.deepEqual(replies.slice(1), [replies[0], replies[0]], button);
  const kinds = changes()
    .slice(before)
    .map(({ what }) => what);
  assert.ok(kinds.length > 0 && new Set(kinds).size === kinds.length, `${button}: ${kinds}`);
  sent.push(form);
}
assert.deepEqual(changes()[0].groups_added, ['sales', 'staff']);
// An older form does not act either, and says so.
assert.match((await send(sent[0]))[2], /This form was sent before/);
assert.throws(() => user('neo'));

// The browser drops its first request while the mail command runs, as it does at a second click.
await ada.goto(`${DESK}/user?name=kim`);
const byEmail = await formOf('Invite by email');
writeFileSync('mail-is-slow', '');
const dropped = request(DESK + byEmail[0], { method: 'POST', headers: { cookie: `${cookie.name}=${cookie.value}` } });
dropped.on('error', () => {}).end(byEmail[1]);
const invitations = () => (existsSync('mailbox') ? readFileSync('mailbox', 'utf8').match(/code=/g) : null) ?? [];
while (invitations().length === 0) await setTimeout(20);
await new Promise((closed) => dropped.on('close', closed).destroy());
const repeated = send(byEmail);
rmSync('mail-is-slow');
assert.match((await repeated)[2], /was sent to kim@example.com/);
assert.equal(invitations().length, 1);

// A reload shows the same secret, which works.
await ada.goto(`${DESK}/app/secret?id=notes`);
await click(ada, 'Replace the secret');
await sees(ada, 'shown only now');
const secret = await ada.locator('dd').last().innerText();
await ada.reload();
assert.equal(await ada.locator('dd').last().innerText(), secret);
const form = { client_id: 'notes', client_secret: secret, token: 'none' };
assert.equal((await ada.request.post(`${ISSUER}/revoke`, { form })).status(), 200);

// The filter has the words of the rows.
await click(ada, 'Events');
await ada.getByLabel('Kind').selectOption({ label: 'A user changed an application' });
await ada.getByRole('combobox', { name: 'Application', exact: true }).fill('team notes');
await click(ada, 'Filter');
await ada.waitForURL(/what=/);
await examineAtBothSizes('console-events-by-words', 'ada changed the application Team Notes.');
assert.match(await ada.innerText('tbody'), /^[^\t]*\t[^\t]*\tada, in the console\s*$/);
await ada.goto(`${DESK}/events?name=neon`);
await sees(ada, 'A user was removed.');
await ada.goto(`${DESK}/events?app=Wiki`);
await sees(ada, 'there is no application "Wiki"');
await ada.goto(`${DESK}/events?app=wiki`);
await sees(ada, 'ada removed the application wiki.');

// A new full name leaves no part of the old one, and the events can be found by it.
dta('user', 'set', 'kim', '--full-name', '', '--given-name', 'Kim', '--family-name', 'Ek');
await ada.goto(`${DESK}/describe?name=kim`);
await ada.getByLabel('Full name').fill('Kim Ekberg');
await click(ada, 'Save');
await sees(ada, 'Family name: “Ek” was removed.');
assert.deepEqual([user('kim').given_name, user('kim').family_name], ['Kim', null]);
for (const name of ['kim ekberg', 'KIM@example.com']) {
  await ada.goto(`${DESK}/events?${new URLSearchParams({ name })}`);
  await sees(ada, 'kim was changed.');
}

// One line of a box is one value.
for (const [name, value, refusal] of [
  ['redirect', 'https://a.example/,https://b.example/', 'looks like several addresses'],
  ['groups', 'sales, staff', 'looks like several groups'],
]) {
  await ada.goto(`${DESK}/app?id=notes`);
  await ada.locator(`[name=${name}]`).fill(value);
  await click(ada, 'Save');
  await sees(ada, refusal);
}
assert.deepEqual([app('notes').redirect, app('notes').groups], [['https://notes.example/'], []]);

// A large group has a total, a search and pages, and a change stays on its page.
const many = Array.from({ length: 250 }, (_, at) => `u${1000 + at},${at === 7 ? 'Jörg Müller' : ''},all\n`);
writeFileSync('many.csv', `name,full_name,groups\nada,,root\nkim,,\n${many.join('')}`);
dta('user', 'import', 'many.csv', '--no-mail');
await ada.goto(`${DESK}/group?name=all`);
await click(ada, 'More members');
await click(ada, 'Remove: u1150 from all');
await sees(ada, 'This group has 249 members. This page shows 101 to 200.');
await click(ada, 'Previous members');
await sees(ada, 'This page shows 1 to 100.');
await ada.getByLabel('Find a member').fill('muller jorg');
await click(ada, 'Search');
await ada.waitForURL(/q=muller/);
await examineAtBothSizes('console-group-search', 'Jörg Müller');
assert.deepEqual(await ada.locator('tbody a').allInnerTexts(), ['u1007']);

// The closest match of a search comes first.
dta('user', 'rename', 'u1249', 'z');
dta('user', 'set', 'u1000', '--full-name', 'Zoe');
dta('user', 'set', 'u1001', '--full-name', 'Jay Z');
await ada.goto(`${DESK}/users?q=z`);
await sees(ada, 'Found 3 users.');
assert.deepEqual(await ada.locator('tbody a').allInnerTexts(), ['z', 'u1001', 'u1000']);

await ada.goto(`${DESK}/users?only=no-device`);
await sees(ada, 'Found 250 users.');
await click(ada, 'Remind them all by email');
await examineAtBothSizes('console-reminders', 'Reminders queued: 0.');
assert.match(await ada.innerText('tbody'), /invitation is still valid\s+250/);

// Each tab keeps its own change while the other is used.
stopClock(400);
const tabs = { sales: ada, staff: await ada.context().newPage() };
for (const [group, tab] of Object.entries(tabs)) {
  await tab.goto(`${DESK}/user?name=kim`);
  await tab.getByRole('combobox', { name: 'Group' }).fill(group);
  await click(tab, 'Add to the group');
  await sees(tab, 'This change needs your PIN');
}
for (const [group, tab] of Object.entries(tabs)) {
  await click(tab, 'Type my PIN');
  await type(tab, 'continue to Console', PIN);
  await sees(tab, `Add kim to the group ${group}.`);
  await click(tab, 'Apply the change');
  await sees(tab, `"${group}" is a new group`);
  await tab.reload();
  await sees(tab, `kim is now a member of ${group}.`);
}
assert.deepEqual(user('kim').groups, ['sales', 'staff']);

// A form that has acted is not held for the next PIN when its session has ended.
await ada.goto(`${DESK}/user?name=kim`);
const disabling = await formOf('Disable');
await send(disabling);
assert.equal(user('kim').disabled, true);
dta('user', 'sign-out', 'ada', '--all');
assert.match((await send(disabling))[2], /This form was sent before/);
await browser.close();
