// Ada administers. Hana is of the help desk, and a group's name is markup.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { DESK, PIN, app, member, said, stopClock, user } from './desk.js';
import { ISSUER, PHONE, awaitTomorrowsPermits, browser, click, dta, examine, sees, type } from './stage.js';

const ODD = '<b>{app}</b> & "co"';
const ada = await member('ada', 'root', { viewport: { width: 1100, height: 800 } });
const hana = await member('hana', 'desk');
dta('user', 'add', 'kim', '--group', 'staff');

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
await awaitTomorrowsPermits();
// From here on the verifier's clock stands still, six minutes after Ada's PIN.
stopClock(360);

const join = async (group) => {
  await ada.getByRole('combobox', { name: 'Group' }).fill(group);
  await click(ada, 'Add to the group');
};
await ada.goto(`${DESK}/user?name=kim`);
await join('root');
await examine(ada, 'console-confirm', 'Nothing has changed yet');
const reviewOf = (page) => `${DESK}/confirmed${page.match(/\?ticket=\w+/)[0]}`;
const cancelled = reviewOf(await ada.content());
await click(ada, 'Cancel');
await sees(ada, 'Latest events');
await ada.goto(cancelled);
await sees(ada, 'no change is waiting');
// Leaving a group can uncover another claim rule, so it needs the PIN too.
await ada.goto(`${DESK}/user?name=kim`);
await click(ada, 'Remove: kim from staff');
await sees(ada, 'This change needs your PIN');

// Whichever form somebody has left waiting, its review says what it would do.
dta('app', 'add', 'site', '--redirect', 'https://site.example/', '--may-enrol', '--claim', 'role', 'staff', 'Overseer');
const valueOn = async (address, name) => {
  await ada.goto(DESK + address);
  return ada.locator(`[name=${name}]`).first().getAttribute('value');
};
const post = (path, form) => ada.request.post(DESK + path, { form, maxRedirects: 0 });
const [seen, token] = [await valueOn('/app?id=site', 'seen'), await valueOn('/add', 'token')];
for (const [path, form, sentence] of [
  ['/add', { name: 'eve', email: 'eve@evil.example' }, /Add the user eve, .*eve@evil.example/s],
  ['/invite', { name: 'kim' }, /Show an invitation for kim/],
  ['/enable', { name: 'kim' }, /Enable kim/],
  ['/address', { name: 'kim', email: 'k@evil.example' }, /Confirm that k@evil.example belongs to kim/],
  ['/describe', { user: 'kim', name: 'kim', email: 'k@evil.example' }, /Email address\s+nothing\s+k@evil.example/],
  ['/join', { name: '\u202eKIM', group: 'root' }, /Add kim to the group root/],
  ['/leave', { name: 'kim', group: 'staff' }, /Remove kim from the group staff/],
  ['/remove', { name: 'kim' }, /Remove the user kim/],
  ['/app/add', { id: 'spy', redirect: 'https://evil.example/' }, /application spy.*evil.example.*all users may/s],
  ['/app', { id: 'site', seen, redirect: 'https://evil.example/' }, /site.example\/\s+https:..evil.example/],
  ['/app', { id: 'site', seen, groups: 'staff' }, /Allowed groups\s+everybody\s+staff/],
  ['/app/secret', { id: 'site' }, /secret of the application site.*enrol a device for anybody/s],
  ['/app/remove', { id: 'site' }, /Remove the application site/],
]) {
  const held = await post(path, { token, ...form });
  assert.equal(held.status(), 428, path);
  await ada.goto(reviewOf(await held.text()));
  assert.match(await ada.innerText('main'), sentence);
}
// A click counts only for the order that its page showed.
await post('/remove', { token, name: 'kim' });
await click(ada, 'Apply the change');
await sees(ada, 'This change needs your PIN');
await ada.goto(reviewOf(await ada.content()));
await sees(ada, 'Remove the application site');

// The PIN alone carries nothing out.
await ada.goto(`${DESK}/user?name=kim`);
await join('Desk');
await click(ada, 'Type my PIN');
await type(ada, 'continue to Console', PIN);
await examine(ada, 'console-review', 'Add kim to the group Desk.');
assert.deepEqual(user('kim').groups, ['staff']);
await click(ada, 'Apply the change');
await examine(ada, 'console-new-group', 'did you mean "desk"?');
assert.deepEqual(user('kim').groups, ['staff', 'Desk']);
await click(ada, 'Remove: kim from Desk');
await join(ODD);
await click(ada, 'Keep it');
await click(ada, 'Change name or address');
await ada.getByLabel('User name').fill('HANA');
await click(ada, 'Save');
await examine(ada, 'console-describe', 'hana has this name already');
await ada.getByLabel('User name').fill('kim.lee');
await ada.getByLabel('Email address').fill('kim@example.com');
await click(ada, 'Save');
await examine(ada, 'console-administered-user', 'kim.lee was changed.');
assert.deepEqual([user('kim.lee').email, user('kim.lee').groups], ['kim@example.com', ['staff', ODD]]);

await click(ada, 'Groups');
await examine(ada, 'console-groups', ODD);
await click(ada, 'root');
await click(ada, 'Remove: ada from root');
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
await ada.getByLabel('Display name').fill('Notes');
await ada.getByLabel('after signing in').fill('notes.example/back');
await ada.getByLabel('Allowed groups').fill(' /staff \n\n');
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
await ada.getByLabel('Allowed groups').fill('staff');
await click(ada, 'Save');
await sees(ada, 'somebody has changed it');
await click(ada, 'See how it is now');
await sees(ada, 'Failed calls');
await ada.getByLabel('Allowed groups').fill('staff');
await click(ada, 'Save');
await sees(ada, 'The settings were saved.');
await click(ada, 'Generate a new secret');
await click(ada, 'Replace the secret');
await sees(ada, 'shown only now');
assert.deepEqual([await call(first), await call(await secret())], [401, 200]);
const notes = () => app('notes');
assert.deepEqual([notes().groups, notes().scopes], [['staff'], ['email']]);
await click(ada, 'Go to its page');
await ada.setViewportSize(PHONE.viewport);
await examine(ada, 'console-application', 'Notes called with a wrong secret.');
await click(ada, 'Remove this application');
await click(ada, 'Remove permanently');
await examine(ada, 'console-applications', 'Allowed groups');
assert.equal(notes(), undefined);

await click(ada, 'site');
await examine(ada, 'console-powers', 'It may enrol a device for anybody');
assert.match(await ada.innerText('main'), /role\s+staff\s+Overseer/);
// Rules are edited in rows, with suggestions. A slip is pointed out, and the group's page says what the group opens.
const ORDERS = 'https://orders.example';
dta('app', 'add', 'orders', '--resource', ORDERS, '--api-scope', 'orders:read');
await ada.goto(`${DESK}/app/add`);
const suggested = (name) =>
  ada.locator(`[name="${name}"][list]`).evaluate(({ list }) => [...list.options].map((one) => one.value));
assert.deepEqual(await suggested('allowed_scopes.0.resource'), [ORDERS]);
assert.ok((await suggested('claims.0.group')).includes(ODD));
// Unused sections are folded. A mistake names fields by their labels, and unfolds them.
const unfolded = () => ada.locator('details.part[open] > summary').allInnerTexts();
const unfold = (title) => ada.locator('summary', { hasText: title }).click();
assert.deepEqual(await unfolded(), ['General', 'User sign-in']);
await unfold('Service account');
await ada.getByLabel('client credentials').check();
await ada.getByLabel('Client id').fill('bot');
await click(ada, 'Add');
await sees(ada, 'requires “Resources of the APIs that it may call (audiences)”');
await unfold('User information');
const typed = {
  id: 'bot',
  may_call: ORDERS,
  service_groups: 'staff',
  'claims.1.name': 'role',
  'claims.1.group': 'Staff',
};
Object.assign(typed, { 'allowed_scopes.0.resource': ORDERS, 'allowed_scopes.0.scope': 'orders:read' });
for (const [name, value] of Object.entries(typed)) await ada.locator(`[name="${name}"]`).fill(value);
await click(ada, 'Add');
await sees(ada, 'a rule for the claim "role" has the value ""');
await ada.locator('[name="claims.1.value"]').fill('Clerk');
await ada.locator('[name="allowed_scopes.0.group"]').fill('staff');
await click(ada, 'Add');
await sees(ada, 'Claims: no user is in the group "Staff" yet; did you mean "staff"?');
assert.deepEqual(app('bot').allowed_scopes, [{ resource: ORDERS, scope: 'orders:read', group: 'staff' }]);
await click(ada, 'Go to its page');
await sees(ada, 'Privileges');
await ada.waitForLoadState();
assert.deepEqual(await unfolded(), ['General', 'Access to APIs', 'Service account', 'User information']);
for (const member of ['name', 'group', 'value']) await ada.locator(`[name="claims.1.${member}"]`).fill('');
await click(ada, 'Save');
await ada.goto(`${DESK}/group?name=staff`);
await examine(ada, 'console-group-opens', 'The service bot is in this group');
assert.match(await ada.innerText('main'), /site gives its members Overseer.*bot may get the scope orders:read/s);
assert.deepEqual([app('bot').claims, await suggested('name')], [[], ['ada', 'hana', 'kim.lee']]);

// A session of somebody else ends, and the events of that kind can be found among many.
await ada.goto(`${DESK}/user?name=hana`);
await examine(ada, 'console-sessions', 'The login service, in a browser');
await click(ada, 'End: The login service, in a browser');
await sees(ada, 'This user has no active sessions');
const many = Array.from({ length: 205 }, (_, at) => `u${at}`);
writeFileSync('many.csv', `name\n${['ada', 'hana', 'kim.lee', ...many].join('\n')}\n`);
dta('user', 'import', 'many.csv');
await click(ada, 'Events');
await ada.getByLabel('Kind').selectOption('user-added');
await click(ada, 'Filter');
const added = [];
for (const length of [100, 100, 8]) {
  await ada.waitForLoadState();
  const rows = await ada.locator('tbody a').allInnerTexts();
  assert.equal(rows.length, length);
  added.push(...rows);
  if (length === 100) await click(ada, 'Older events');
}
assert.equal(new Set(added).size, 208);
await ada.getByLabel('Kind').selectOption('session-ended');
await ada.getByLabel('User name').fill('hana');
await click(ada, 'Filter');
await examine(ada, 'console-filtered-events', 'A browser of hana was signed out.');
await ada.getByLabel('Up to this day').fill('2020-01-31');
await click(ada, 'Filter');
await sees(ada, 'No event matches');
await ada.getByLabel('User name').fill('hana; ben');
await click(ada, 'Filter');
await sees(ada, 'Reason: there is no user "hana; ben".');
assert.equal(await ada.getByLabel('Kind').inputValue(), 'session-ended');

// Of two saves of one form, one counts.
const form = { id: 'site', seen, token: await valueOn('/add', 'token') };
const saves = await Promise.all(['a', 'b'].map((groups) => post('/app', { ...form, groups })));
const statuses = saves.map((reply) => reply.status());
assert.deepEqual([statuses.toSorted(), app('site').groups], [[303, 409], [statuses[0] === 303 ? 'a' : 'b']]);

// A click counts only for the application, and for the user, that its page showed.
for (const [address, button, change, refusal] of [
  ['/app/secret?id=site', 'Replace the secret', ['app new-secret site'], 'somebody has changed it'],
  ['/app/remove?id=site', 'Remove permanently', ['app set site --phone'], 'somebody has changed it'],
  ['/user?name=hana', 'Disable', ['user rename hana hanna', 'user add hana'], 'is now the name of another user'],
]) {
  await ada.goto(DESK + address);
  for (const line of change) dta(...line.split(' '));
  await click(ada, button);
  await sees(ada, refusal);
}

await ada.goto(`${DESK}/user?name=kim.lee`);
await click(ada, 'Remove this user');
await click(ada, 'Remove permanently');
await ada.goto(`${DESK}/events?app=notes`);
await examine(ada, 'console-events', 'ada removed the application notes.');
assert.throws(() => user('kim.lee'));

// Once a list has groups, the pages that change groups say what the next import will do.
await ada.goto(`${DESK}/user?name=ada`);
assert.doesNotMatch(await ada.innerText('main'), /The next import overwrites/);
writeFileSync('few.csv', `name,groups\nada,root\n${many.map((name) => `${name},\n`).join('')}`);
dta('user', 'import', 'few.csv');
for (const address of ['/user?name=ada', '/group?name=root']) {
  await ada.goto(DESK + address);
  await sees(ada, 'The next import overwrites group changes');
}

// A form survives the end of its session, and a PIN in another tab. Either way, Ada sees it again first.
const endSession = async () => {
  stopClock(1300);
  await click(ada, 'Add');
  await examine(ada, 'console-kept', 'has kept what you typed');
  await click(ada, 'Type my PIN');
  await type(ada, 'continue to Console', PIN);
};
const useAnotherTab = async () => {
  const tab = await ada.context().newPage();
  await tab.goto(`${DESK}/confirm`);
  await type(tab, 'continue to Console', PIN);
  await sees(tab, 'no change is waiting');
  await tab.close();
  await click(ada, 'Add');
};
for (const [id, interrupt] of Object.entries({ late: endSession, tabbed: useAnotherTab })) {
  await ada.goto(`${DESK}/app/add`);
  await ada.getByLabel('Client id').fill(id);
  await ada.getByLabel('after signing in').fill(`https://${id}.example/`);
  await interrupt();
  await sees(ada, `Add the application ${id}`);
  assert.equal(app(id), undefined);
  await click(ada, 'Apply the change');
  await sees(ada, 'shown only now');
  assert.deepEqual(app(id).redirect, [`https://${id}.example/`]);
}
assert.match(said('user', 'disable', 'ada'), /no administrator can sign in to the console/);
await browser.close();
