// Ann's phone meets waiting tabs, expired requests, lost answers and an outage. The page tells her the truth about each.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { renameSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import {
  ISSUER,
  PHONE,
  PORT,
  assertInView,
  awaitTomorrowsPermits,
  browser,
  click,
  device,
  dta,
  enrol,
  sees,
  type,
} from './stage.js';

/** @import { Page, Route } from 'playwright-core' */

const PIN = '904711';
const WRONG = '581306';
const APP = `http://localhost:${PORT}/`;
const UNSURE = 'cannot tell whether that attempt was counted';

// The application shows what it is sent.
dta('app', 'add', 'wiki', '--name', 'Team wiki', '--redirect', APP);
const application = createServer(async (request, reply) => {
  const fields = new URLSearchParams((await text(request)) || new URL(request.url, APP).search);
  const result = fields.has('code') ? 'a code' : fields.get('error');
  reply.writeHead(200, { 'content-type': 'text/html' });
  reply.end(`<main>${request.method} ${result} for ${fields.get('state')}</main>`);
});
await once(application.listen(PORT, '127.0.0.1').unref(), 'listening');

/** @param {Page} tab @param {string} state @param {Record<string, string>} [more] */
function visit(tab, state, more) {
  const fields = { client_id: 'wiki', redirect_uri: APP, response_type: 'code', scope: 'openid', state, ...more };
  return tab.goto(`${ISSUER}/authorize?${new URLSearchParams(fields)}`);
}

/** Under Playwright, every tab has the focus all the time. @param {Page} tab */
const focus = (tab) => tab.evaluate(() => window.dispatchEvent(new Event('focus')));

let ahead = 0;
/** Moves the verifier's clock. @param {number} minutes */
function later(minutes) {
  ahead += minutes * 60;
  writeFileSync('clock.new', `+${ahead}`);
  renameSync('clock.new', 'clock');
}

const page = await device({ ...PHONE, viewport: { width: 390, height: 664 } });
/** @param {string} call @param {(route: Route) => unknown} answer */
const meddle = (call, answer) => page.route(`**/api/${call}*`, answer, { times: 1 });

/** @param {string} view */
async function hasButtonInView(view) {
  await sees(page, view);
  await assertInView(page, 'button.main');
}

// While the D-TAs give no shares, the page says so before it asks for a PIN.
const withoutShares = async (/** @type {Route} */ route) =>
  route.fulfill({ json: { ...(await (await route.fetch()).json()), no_shares: true } });
const invitation = dta('user', 'add', 'ann');
await meddle('invitation', withoutShares);
await page.goto(invitation);
await sees(page, 'Your invitation is not used up');
assert.equal(await page.locator('[type=password]').count(), 0);
await click(page, 'Try again');

// Choosing a PIN needs no scrolling, in either language, even after a mistake.
await hasButtonInView('choose a PIN');
await click(page, 'Deutsch');
await hasButtonInView('wählen Sie eine PIN');
await type(page, 'wählen Sie eine PIN', '123456');
await hasButtonInView('Dieb');
await type(page, 'Dieb', PIN);
await hasButtonInView('Dieselbe PIN');

// At 200 % zoom, the focus is in view, and so is an error below a long list.
const usual = page.viewportSize();
const ZOOMED = { width: 640, height: 360 };
await page.setViewportSize(ZOOMED);
await click(page, 'English');
await sees(page, 'choose a PIN');
await assertInView(page, ':focus');
await page.setViewportSize(usual);
await enrol(page, invitation, PIN);
await page.setViewportSize(ZOOMED);
await click(page, 'Where you are signed in');
await meddle('end-session', (route) => route.abort());
await click(page, 'End: This site, in a browser');
await sees(page, 'There is no connection');
await assertInView(page, '#message');
await page.setViewportSize(usual);
await click(page, 'Back');

// A finger bounces on the pad. As on a keyboard, seven digits cost no attempt.
await click(page, 'Add a device');
for (const digit of `9${PIN}`) await click(page, digit);
await click(page, 'Continue');
await sees(page, 'The PIN has 6 digits');
assert.doesNotMatch(dta('user', 'events', 'ann'), /wrong-pin/);
await click(page, 'Back');

// Without shares, nobody chooses a new PIN either.
await meddle('invitation', withoutShares);
await click(page, 'Change PIN');
await type(page, 'the PIN that you use now', PIN);
await sees(page, 'You cannot change your PIN');
await click(page, 'Back');

// Without a permit, neither the account nor a sign-in asks for the PIN.
const withoutPermit = (/** @type {Route} */ route) =>
  route.fulfill({ status: 503, json: { error: 'unavailable', no_permit: true } });
await meddle('permit', withoutPermit);
await click(page, 'Add a device');
await sees(page, 'while a key server is unavailable');
await click(page, 'Back');
await click(page, 'Sign out');
await sees(page, 'You are signed out');
await meddle('permit', withoutPermit);
await visit(page, 'first');
await sees(page, 'while a key server is unavailable');
assert.equal(await page.locator('[type=password]').count(), 0);
await click(page, 'Try again');

// One PIN serves the tabs that wait: one gets the focus, and one is loaded again.
const focused = await page.context().newPage();
const reloaded = await page.context().newPage();
await visit(focused, 'second', { response_mode: 'form_post' });
await visit(reloaded, 'third');
for (const tab of [focused, reloaded]) await sees(tab, 'your PIN');
await type(page, 'your PIN', PIN);
await sees(page, 'GET a code for first');
await focus(focused);
await sees(focused, 'POST a code for second');
await reloaded.reload();
await sees(reloaded, 'GET a code for third');

// Two wrong PINs count. The browser repeats the first, and an ingress replaces the answer to the second.
await page.context().clearCookies();
await visit(page, 'lost', { response_mode: 'form_post' });
await sees(page, 'your PIN');
/** @param {(route: Route) => unknown} answer */
async function isUnsureAfter(answer) {
  await meddle('finish', answer);
  await type(page, 'your PIN', WRONG);
  await sees(page, UNSURE);
}
await isUnsureAfter((route) => route.fetch().then(() => route.continue()));
await isUnsureAfter((route) => route.fetch().then(() => route.fulfill({ status: 403, body: '<h1>Sorry</h1>' })));

// These never reach the verifier, but the page cannot know that.
await isUnsureAfter((route) => route.abort());
await isUnsureAfter((route) => route.fulfill({ status: 503, json: { error: 'unavailable' } }));
await isUnsureAfter((route) => route.fulfill({ status: 403, json: { error: 'Forbidden' } }));
await isUnsureAfter((route) => route.fulfill({ json: { message: 'Sorry' } }));

// An answer stalls until the call's time is up. Before `finish`, no try is at stake.
await page.evaluate(() => (AbortSignal.timeout = () => (window.limit = new AbortController()).signal));
const stall = () => page.evaluate(() => window.limit.abort());
await isUnsureAfter(stall);
await meddle('begin', stall);
await type(page, 'your PIN', PIN);
await sees(page, 'This site did not respond correctly. Try again');

// Ann reads the news for longer than `onward` lasts.
await type(page, 'your PIN', PIN);
await sees(page, '2 wrong PINs were typed');
await awaitTomorrowsPermits();
later(11);
await click(page, 'Continue');
await sees(page, 'POST a code for lost');

// After lunch, the PIN, the focus and a restart of the browser all lead back to the application.
await page.context().clearCookies();
await visit(page, 'typed');
await visit(focused, 'focused', { response_mode: 'form_post' });
await visit(reloaded, 'restarted');
for (const tab of [page, focused, reloaded]) await sees(tab, 'your PIN');
later(70);
await type(page, 'your PIN', PIN);
await focus(focused);
for (const tab of [page, focused]) {
  await sees(tab, 'This sign-in has expired');
  assert.doesNotMatch(await tab.innerText('main'), /cookies/);
}
await page.context().clearCookies();
await reloaded.reload();
await sees(reloaded, 'allow cookies');
for (const tab of [page, focused, reloaded]) await click(tab, 'Back to Team wiki');
await sees(page, 'GET login_required for typed');
await sees(focused, 'POST login_required for focused');
await sees(reloaded, 'GET login_required for restarted');
await browser.close();
