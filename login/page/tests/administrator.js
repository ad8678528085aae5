// Ada administers. Hana is of the help desk, and a group's name is markup.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { DTA, ISSUER, PHONE, PORT, browser, click, device, dta, enrol, examine, sees, serve, type } from './stage.js';

const [PIN, DESK, ODD] = ['904711', `http://localhost:${PORT}`, '<b>{app}</b> & "co"'];
const socket = readFileSync('etc/dta/login/verifier.toml', 'utf8').match(/^operator_socket = (.*)/m)[1];
writeFileSync(
  'etc/dta/login/console.toml',
  `listen = "127.0.0.1:${PORT}"\nurl = "${DESK}"\nissuer = "${ISSUER}"\nca_file = "ca.pem"\nverifier_socket = ${socket.replace('operator', 'console')}\n`,
);
dta('app', 'add', 'console', '--public', '--name', 'Console', '--redirect', `${DESK}/`);
await serve(PORT, 'console', '--config', 'etc/dta/login/console.toml');
const [ada, hana] = [await device({ viewport: { width: 1100, height: 800 } }), await device()];
await enrol(ada, dta('user', 'add', 'ada', '--group', 'root'), PIN);
await enrol(hana, dta('user', 'add', 'hana', '--group', 'desk'), PIN);
dta('user', 'add', 'kim', '--group', 'staff');
const user = (name) => JSON.parse(dta('user', 'show', name, '--json'));
const said = (...words) => spawnSync(DTA, words, { encoding: 'utf8' }).stderr;

// The command line says what it has changed, and doubts a group that nobody has.
assert.match(said('user', 'set', 'hana', '--add-group', 'Staff'), /to "desk, Staff"\n.*did you mean "staff"\?/);
assert.match(said('user', 'set', 'hana', '--group', 'desk'), /hana is no longer in the group Staff/);
assert.match(said('user', 'set', 'kim', '--remove-group', '/staff'), /did you mean "staff"\?/);

await hana.goto(`${DESK}/apps`);
await sees(hana, 'only an administrator can do this');
await hana.goto(`${DESK}/user?name=ada`);
await sees(hana, 'can change a member of the group root');

await ada.goto(DESK);
await sees(ada, 'ada signed in to Console.');
// From here on the verifier's clock stands still, six minutes after Ada's PIN.
writeFileSync('clock.new', `${Math.ceil(Date.now() / 1000) + 360}`);
renameSync('clock.new', 'clock');

const join = async (group) => {
  await ada.getByRole('textbox', { name: 'Group' }).fill(group);
  await click(ada, 'Add to the group');
};
await ada.goto(`${DESK}/user?name=kim`);
await join('root');
await examine(ada, 'console-confirm', 'Nothing has changed yet');
await click(ada, 'Cancel');
await ada.goto(`${DESK}/confirmed`);
await sees(ada, 'no change is waiting');
await ada.goto(`${DESK}/user?name=kim`);
await join('Desk');
await click(ada, 'Type my PIN');
await type(ada, 'continue to Console', PIN);
await examine(ada, 'console-new-group', 'did you mean "desk"?');
assert.deepEqual(user('kim').groups, ['staff', 'Desk']);
await click(ada, 'Take out: kim from Desk');
await join(ODD);
await click(ada, 'Keep it');
await click(ada, 'Change name or address');
await ada.getByLabel('User name').fill('HANA');
await click(ada, 'Save');
await examine(ada, 'console-describe', 'hana has this name already');
await ada.getByLabel('User name').fill('kim.lee');
await ada.getByLabel('Mail address').fill('kim@example.com');
await click(ada, 'Save');
await examine(ada, 'console-administered-user', 'kim.lee was changed.');
assert.deepEqual([user('kim.lee').email, user('kim.lee').groups], ['kim@example.com', ['staff', ODD]]);

await click(ada, 'Groups');
await examine(ada, 'console-groups', ODD);
await click(ada, 'root');
await click(ada, 'Take out: ada from root');
await sees(ada, 'would lock you out');
await click(ada, 'Groups');
await click(ada, 'staff');
await ada.getByLabel('User name').fill('hana');
await click(ada, 'Add to the group');
await ada.getByRole('link', { name: 'hana' }).waitFor();
await examine(ada, 'console-group', 'kim.lee');
assert.deepEqual(user('hana').groups, ['desk', 'staff']);

await click(ada, 'Applications');
await click(ada, 'Add an application');
await ada.getByLabel('Client id').fill('notes');
await ada.getByLabel('Name that people see').fill('Notes');
await ada.getByLabel('after signing in').fill('notes.example/back');
await ada.getByLabel('Groups that may enter').fill(' /staff \n\n');
await click(ada, 'Add');
await examine(ada, 'console-add-application', 'must be a full https URL');
await ada.getByLabel('after signing in').fill('https://notes.example/back');
await click(ada, 'Add');
await examine(ada, 'console-secret', 'shown only now');
const secret = () => ada.locator('dd').last().innerText();
const call = async (client_secret) => {
  const form = { client_id: 'notes', client_secret, token: 'none' };
  return (await ada.request.post(`${ISSUER}/revoke`, { form })).status();
};
const first = await secret();
assert.equal(await call(first), 200);
await click(ada, 'Go to its page');
await sees(ada, 'did you mean "staff"?');
// What an operator sets meanwhile is neither lost nor undone.
dta('app', 'set', 'notes', '--scope', 'email');
await ada.getByLabel('Groups that may enter').fill('staff');
await click(ada, 'Save');
await sees(ada, 'somebody has changed it');
await ada.goto(`${DESK}/app?id=notes`);
await ada.getByLabel('Groups that may enter').fill('staff');
await click(ada, 'Save');
await click(ada, 'Make a new secret');
await click(ada, 'Replace the secret');
await sees(ada, 'shown only now');
assert.deepEqual([await call(first), await call(await secret())], [401, 200]);
const notes = () => JSON.parse(dta('app', 'list', '--json')).find(({ id }) => id === 'notes');
assert.deepEqual([notes().groups, notes().scopes], [['staff'], ['email']]);
await click(ada, 'Go to its page');
await ada.setViewportSize(PHONE.viewport);
await examine(ada, 'console-application', 'Notes called with a wrong secret.');
await click(ada, 'Remove this application');
await click(ada, 'Remove for good');
await examine(ada, 'console-applications', 'Who may enter');
assert.equal(notes(), undefined);

await ada.goto(`${DESK}/user?name=kim.lee`);
await click(ada, 'Remove this user');
await click(ada, 'Remove for good');
await click(ada, 'Overview');
await examine(ada, 'console-events', 'ada removed the application notes.');
assert.throws(() => user('kim.lee'));
assert.match(said('user', 'disable', 'ada'), /no administrator gets into the console/);
await browser.close();
