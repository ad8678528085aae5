// The network fails at each request of an enrolment and of a change of PIN, before and after its effect. The person does
// only what the page says, and always ends up with one device, one PIN that works, and no wrong attempt.
import assert from 'node:assert/strict';
import { ISSUER, PHONE, browser, click, device, dta, enrol, examine, sees, type } from './stage.js';

/**
 * @typedef {{ at: number, hasEffect: boolean, reloads: boolean }} Cut
 */

const PINS = ['904711', '581306'];
const page = await device(PHONE);
/** @type {?Cut} */
let cut = null;
let calls = 0;
/** Whether the last request that was cut can change anything. If not, losing its reply is the same as losing it. */
let wasChange = false;

// The network stays down from the cut until the person next looks at the page.
await page.route('**/api/**', async (route) => {
  const number = calls++;
  if (!cut || number < cut.at) return route.continue();
  if (number === cut.at) wasChange = !/\/(context|invitation|permit)$/.test(route.request().url());
  if (number === cut.at && cut.hasEffect) {
    // Unlike `route.fetch`, this keeps the reply's cookies from the browser.
    const request = route.request();
    const headers = { 'content-type': 'application/json', cookie: (await request.headerValue('cookie')) ?? '' };
    await (await fetch(request.url(), { method: 'POST', headers, body: request.postData() })).text();
  }
  return route.abort();
});

/** Takes one step that the page asks for. Returns whether the person has arrived. @param {{ old?: string, chosen: string }} pins */
async function follow(pins) {
  await page.locator('html:not(.busy) #title').waitFor();
  const text = await page.innerText('main');
  assert.doesNotMatch(text, /Wrong PIN|mistyped|not you|cannot sign in here|is unchanged/);
  const enter = (/** @type {string} */ pin) => page.keyboard.type(`${pin}\n`);

  if (cut && calls > cut.at) {
    const { reloads } = cut;
    cut = null;
    if (reloads) return page.reload().then(() => false);
  }

  if (text.includes('You are signed in')) return true;
  if (/[Cc]hoose a (new )?PIN|Repeat the PIN/.test(text)) await enter(pins.chosen);
  else if (text.includes('PIN that you use now')) await enter(pins.old);
  else if (text.includes('Type your old PIN')) await enter(pins.old);
  else if (text.includes('Type the new PIN')) await enter(pins.chosen);
  else if (text.includes('Your PIN is changed')) await click(page, 'Done');
  else await click(page, 'Try again');
  return false;
}

/** Returns whether the task has reached its cut. @param {Cut} where @param {() => Promise<unknown>} begin @param {{ old?: string, chosen: string }} pins */
async function attempt(where, begin, pins) {
  [cut, calls] = [where, 0];
  await begin();
  for (let steps = 0; !(await follow(pins)); steps++) assert.ok(steps < 12, JSON.stringify(where));
  const wasCut = !cut;
  cut = null;
  return wasCut;
}

/** @param {string} name */
function onlyDevice(name) {
  const active = JSON.parse(dta('user', 'show', name, '--json')).devices.filter(({ state }) => state === 'active');
  assert.equal(active.length, 1);
  assert.doesNotMatch(dta('user', 'events', name), /wrong-pin/);
  return active[0].identity;
}

/** Runs `task` with a cut at each request in turn. @param {(where: Cut) => Promise<boolean>} task @returns {Promise<number>} */
async function atEachRequest(task) {
  for (let at = 0; ; at++) {
    for (const reloads of [false, true]) {
      if (!(await task({ at, hasEffect: false, reloads }))) return at;
      if (wasChange) await task({ at, hasEffect: true, reloads });
    }
  }
}

let users = 0;
async function newPerson() {
  await page.context().clearCookies();
  await page.goto(`${ISSUER}/icon.svg`);
  await page.evaluate(() => new Promise((done) => (indexedDB.deleteDatabase('dta').onsuccess = () => done())));
  const name = `user${users++}`;
  return { name, invitation: dta('user', 'add', name) };
}

const enrolment = await atEachRequest(async (where) => {
  const { name, invitation } = await newPerson();
  const wasCut = await attempt(where, () => page.goto(invitation), { chosen: PINS[0] });
  onlyDevice(name);
  return wasCut;
});
assert.ok(enrolment >= 6, `${enrolment} requests`);

// Each change begins with the PIN that the last one has left, so it tests that PIN too.
const { name, invitation } = await newPerson();
await enrol(page, invitation, PINS[0]);
let [old, chosen] = PINS;
const change = await atEachRequest(async (where) => {
  const before = onlyDevice(name);
  const begin = async () => {
    await click(page, 'Change PIN');
    await page.locator('html:not(.busy) #title', { hasNotText: 'Your devices' }).waitFor();
  };
  const wasCut = await attempt(where, begin, { old, chosen });
  const hasChanged = onlyDevice(name) !== before;
  assert.ok(hasChanged || where.reloads, JSON.stringify(where));
  if (hasChanged) [old, chosen] = [chosen, old];
  return wasCut;
});
assert.ok(change >= 10, `${change} requests`);

// The session has gone too, and the new device has never signed in.
await click(page, 'Change PIN');
await type(page, 'PIN that you use now', old);
await type(page, 'Choose a new PIN', chosen);
await sees(page, 'Repeat the PIN');
[cut, calls] = [{ at: 1, hasEffect: false, reloads: false }, 0];
await type(page, 'Repeat the PIN', chosen);
await examine(page, 'interrupted', 'cannot tell yet whether your new PIN is set up');
cut = null;
await page.context().clearCookies();
await page.reload();
await examine(page, 'old-pin', 'Type your old PIN');
await type(page, 'Type your old PIN', old);
await sees(page, 'You are signed in');
await browser.close();
