// A property: whatever an operator has set, an administrator who saves a form unchanged changes nothing.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { appendFileSync } from 'node:fs';
import { DESK, app, member, stopClock, user } from './desk.js';
import { browser, click, dta, sees } from './stage.js';

const SEED = process.env.PROPTEST_RNG_SEED ?? `${Date.now()}`;
const CASES = process.env.DTA_TEST_LONG ? 100 : 8;
console.log(`seed ${SEED}`);
let drawn = 0;
const below = (bound) => createHash('sha256').update(`${SEED} ${drawn++}`).digest().readUInt32BE() % bound;
const several = (make, least) => Array.from({ length: least + below(3) }, make);

// What HTML, a form's encoding or a list in a box could take for its own.
const WORDS = ['a', 'Bü', 'u\u0308', '<b>', '</textarea>', '&amp;', '&#10;', '"', "'", '%0A', '+', '\\n', 'x  y', ','];
WORDS.push('a\u00a0b', '\ufffd', '{user}', '👩\u200d💻', 'שלום', '=');
const text = () => `t${several(() => WORDS[below(WORDS.length)], 1).join('')}${below(1000)}`;
const url = () => `https://h${below(1e6)}.example/${['', '?a=1&amp;b=%0A+', '"<\'>', ',;'][below(4)]}`;
const USES = ['--redirect', '--device-grant', '--resource', '--client-credentials', '--may-enrol', '--radius'];

/** In the first case every setting has a value, and every list several. Later cases draw them. */
function flagsFor(number) {
  const [flags, maybe] = [[], () => number === 0 || below(2) === 0];
  const one = (flag, value) => maybe() && flags.push(flag, value());
  const list = (flag, value) => maybe() && flags.push(...several(() => [flag, value()].flat(), 2).flat());
  one('--name', text);
  for (const flag of ['--backchannel-logout', '--resource']) one(flag, url);
  for (const flag of ['--redirect', '--logout-redirect', '--may-call']) list(flag, url);
  for (const flag of ['--group', '--visible-group', '--service-group']) list(flag, text);
  const scope = () => `s:${['<b>', '&amp;', "'", '%0A+'][below(4)]}`;
  if (flags.includes('--resource')) list('--api-scope', scope);
  if (flags.includes('--may-call')) one('--default-resource', () => flags[flags.indexOf('--may-call') + 1]);
  list('--allow-group-scope', () => [url(), scope(), text()]);
  if (number > 0) list('--allow-scope', () => [url(), scope()]);
  list('--scope', () => ['profile', 'email', 'groups'][below(3)]);
  list('--claim', () => ['role', text(), text()]);
  list('--list-claim', () => ['roles', text(), text()]);
  flags.push(...['--refresh-tokens', '--phone', '--device-grant', '--plain-backchannel', '--stock'].filter(maybe));
  if (number > 0 && below(4) === 0) return [...flags, '--public'];
  flags.push(...['--introspect', '--radius', number % 2 ? '--may-enrol' : '--may-sign'].filter(maybe));
  if (flags.includes('--radius')) one('--password-form', url);
  if (flags.includes('--may-call') && maybe()) flags.push('--client-credentials');
  return flags;
}

let ada = await member('ada', 'root');
stopClock(0);
/** A session at the console ends after 15 minutes, which the long run can exceed. So another administrator takes over. */
async function relieve(name) {
  await ada.context().close();
  stopClock(0);
  ada = await member(name, 'root');
}
const events = () => dta('user', 'events', '--json', '--last', '10000').match(/"(user|app)-changed"/g)?.length;
/** The names of the form's fields that have a value. */
const filled = () =>
  ada
    .locator('main form')
    .evaluate((form) => [...new FormData(form)].filter(([, value]) => value).map(([name]) => name));
const fields = () => ada.locator('main form [name]').evaluateAll((all) => all.map(({ name }) => name));
/** The rows for further rules are empty, so one row stands for all. */
const kinds = (names) => new Set(names.map((name) => name.replace(/\.\d+\./, '.')));
async function saveUnchanged(address, number, read) {
  const before = [read(), events()];
  await ada.goto(`${DESK}${address}`);
  // So a new field of a form fails here until the first case fills it.
  if (number === 0) assert.deepEqual(kinds(await filled()), kinds(await fields()));
  const answered = ada.waitForResponse((reply) => reply.request().method() === 'POST');
  await click(ada, 'Save');
  const reply = await answered;
  if (reply.status() !== 303) assert.fail(`seed ${SEED}, ${address}: ${reply.status()} ${await reply.text()}`);
  await ada.waitForLoadState();
  assert.deepEqual([read(), events()], before, `seed ${SEED}, ${address}`);
}

for (let number = 0; number < CASES; number++) {
  if (number > 0 && number % 8 === 0) await relieve(`ada${number}`);
  const id = `app${number}`;
  const flags = flagsFor(number);
  // The command refuses an application that nobody could use.
  if (!flags.some((flag) => USES.includes(flag))) flags.push('--redirect', url());
  dta('app', 'add', id, ...flags);
  await saveUnchanged(`/app?id=${id}`, number, () => app(id));

  const name = text();
  const parts = { '--full-name': text(), '--given-name': text(), '--family-name': text(), '--id': text() };
  Object.assign(parts, { '--email': `o'b+${number}&=@müller.example`, '--group': text(), '--language': 'de' });
  const given = Object.entries(parts).filter(() => number === 0 || below(2));
  dta('user', 'add', name, '--no-mail', ...given.flat());
  await saveUnchanged(`/describe?name=${encodeURIComponent(name)}`, number, () => user(name));
}

// An empty limit, which only the file can set, is not the absence of a limit.
appendFileSync(
  'etc/dta/login/verifier.toml',
  '\n[[app]]\nid = "blind"\npublic = true\nscopes = []\nvisible_groups = []\n',
);
dta('app', 'set', 'blind', '--name', 'Blind');
await saveUnchanged('/app?id=blind', 1, () => app('blind'));
assert.deepEqual([app('blind').scopes, app('blind').visible_groups], [[], []]);

// A form that was opened before somebody else's change does not undo that change.
await ada.goto(`${DESK}/describe?name=ada`);
dta('user', 'set', 'ada', '--email', 'ada@example.com');
await click(ada, 'Save');
await sees(ada, 'ada has changed since you loaded the page');
assert.equal(user('ada').email, 'ada@example.com');
await browser.close();
