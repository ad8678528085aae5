// Hana of the help desk adds users with a mail address of her own, and is dismissed. Ada administers.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { DESK, PIN, member, said, stopClock, user } from './desk.js';
import { DTA, ISSUER, browser, click, device, dta, enrol, examine, sees } from './stage.js';

writeFileSync('mailbox', '');
const hana = await member('hana', 'desk');
for (const name of ['neo', 'una']) {
  await hana.goto(`${DESK}/add`);
  await hana.getByLabel('User name').fill(name);
  await hana.getByLabel('Email address').fill(`hana+${name}@example.org`);
  await click(hana, 'Add and invite');
  await sees(hana, 'Show this only to');
}

// She asks for Neo's invitation on the page, like any visitor.
const stranger = await device();
await stranger.request.post(`${ISSUER}/api/mail`, { data: { name: 'neo' } });
const mailed = () =>
  readFileSync('mailbox', 'utf8')
    .replace(/=\r?\n/g, '')
    .match(/code=(?:3D)?(\w{43})\b/)?.[1];
while (!mailed()) await setTimeout(50);
await enrol(stranger, `${ISSUER}/#code=${mailed()}`, PIN);
assert.match(dta('user', 'show', 'neo'), /given by console hana[^]*by mail to an address from console hana/);
dta('user', 'disable', 'hana');
assert.match(
  said('user', 'invite', 'una'),
  /hana entered the email address of una, .* No invitations are sent to the address/s,
);

/** Promotes Neo at a terminal, and gives this answer. Returns the screen and the exit code. */
async function promote(answer) {
  const terminal = spawn('script', ['-qec', `'${DTA}' user set neo --add-group desk`, '/dev/null']);
  let screen = '';
  terminal.stdout.on('data', (text) => {
    screen += text;
    if (screen.endsWith('[y/N] ')) terminal.stdin.write(`${answer}\n`);
  });
  const [code] = await once(terminal, 'close');
  return [screen, code];
}
const DOUBTS = /Chrome on Linux[^]*address\s+that\s+hana\s+gave[^]*hana\+neo@example.org was given by hana/;
const [screen, code] = await promote('n');
assert.match(screen, DOUBTS);
assert.deepEqual([code, user('neo').groups], [4, []]);
assert.deepEqual([(await promote('y'))[1], user('neo').groups], [0, ['desk']]);
// A script goes on, with the same warning.
assert.match(said('user', 'set', 'neo', '--group', 'root'), DOUBTS);
dta('user', 'set', 'neo', '--group', '');

const ada = await member('ada', 'root');
stopClock(0);
const join = async () => {
  await ada.goto(`${DESK}/user?name=neo`);
  await ada.getByRole('combobox', { name: 'Group' }).fill('root');
  await click(ada, 'Add to the group');
  await sees(ada, 'Add neo to the group root.');
};
await join();
await examine(ada, 'console-promotion', 'Added by the help desk');
assert.match(await ada.innerText('main'), DOUBTS);
assert.deepEqual(user('neo').groups, []);
// The click counts only for the user whom the page showed.
dta('user', 'set', 'neo', '--full-name', 'Neo Other');
await click(ada, 'Apply the change');
await sees(ada, 'neo has changed since you loaded the page');
await join();
await click(ada, 'Apply the change');
await ada.getByRole('button', { name: 'Remove: neo from root' }).waitFor();

await ada.goto(`${DESK}/user?name=una`);
await examine(ada, 'console-unconfirmed-address', 'No invitations are sent to this address until it is confirmed');
assert.equal(await ada.getByRole('button', { name: 'Invite by email' }).count(), 0);
await click(ada, 'Confirm the email address');
await sees(ada, 'given by ada');
await click(ada, 'Invite by email');
await sees(ada, 'was sent to hana+una@example.org');
assert.match(said('user', 'set', 'una', '--email', 'hana+una@example.org'), /confirmed the email address/);
assert.equal(user('una').provenance.address, undefined);

// The mail server refuses. Only the member who gave the address gets the link instead.
const ivo = await member('ivo', 'desk');
await ivo.goto(`${DESK}/add`);
await ivo.getByLabel('User name').fill('bruno');
await ivo.getByLabel('Email address').fill('bruno@example.org');
await ivo.getByLabel('Send the invitation by email').check();
writeFileSync('mail-is-refused', '');
await click(ivo, 'Add and invite');
await sees(ivo, 'The email could not be sent. Pass the invitation on yourself.');
await ada.goto(`${DESK}/user?name=bruno`);
await sees(ada, /open until .*, from console ivo/);
await click(ada, 'Invite by email');
await sees(ada, 'the email could not be sent, and earlier invitations no longer work');
await ada.reload();
await sees(ada, 'the email could not be sent');
await click(ada, 'See how it is now');
await sees(ada, 'none is open');
rmSync('mail-is-refused');
await ivo.reload();
await sees(ivo, 'has been used, replaced or cancelled');

// A promotion cancels the help desk's invitation, and says so.
await ivo.goto(`${DESK}/user?name=bruno`);
await click(ivo, 'Invite with a QR code');
await sees(ivo, 'Show this only to');
await ada.getByRole('combobox', { name: 'Group' }).fill('desk');
await click(ada, 'Add to the group');
await click(ada, 'Apply the change');
await sees(ada, 'this has cancelled the invitation of bruno');
dta('user', 'remove', 'bruno');

// Ada makes the help desk's "Disable" final.
dta('user', 'add', 'lea', '--no-mail');
await ivo.goto(`${DESK}/user?name=lea`);
await click(ivo, 'Disable');
await sees(ivo, 'disabled by the help desk');
await ada.goto(`${DESK}/user?name=lea`);
await Promise.all([ada.waitForEvent('load'), click(ada, 'Stop the help desk from enabling')]);
await ivo.reload();
await sees(ivo, 'Only an administrator or an operator can enable this user');

await ada.goto(`${DESK}/user?name=neo`);
await click(ada, 'End all sessions');
await sees(ada, 'This user has no active sessions');

// Vic's invitation has ended with his address, and Una's is still open.
dta('user', 'add', 'vic', '--no-mail');
dta('user', 'set', 'vic', '--email', 'vic@example.org');
await ada.goto(`${DESK}/users?only=no-device`);
await examine(ada, 'console-without-a-device', 'vic@example.org');
await click(ada, 'Remind them all by email');
await sees(ada, 'Reminders queued: 1.');
while (!readFileSync('mailbox', 'utf8').includes('<vic@example.org>')) await setTimeout(50);
await browser.close();
