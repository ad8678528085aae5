// Gil's browser has lost his token, and Hal's name passes to other users. Email works, without `mail_recovery`.
import assert from 'node:assert/strict';
import { setTimeout } from 'node:timers/promises';
import { ISSUER, PORT, browser, click, device, dta, enrol, examine, sees, type } from './stage.js';

/** @import { Page } from 'playwright-core' */

const PIN = '904711';
const APP = `http://localhost:${PORT}/`;
const PRIVATE = 'Do not use a private window';
/** @param {string[]} words */
const invite = (...words) => dta('user', 'add', '--no-mail', ...words);

// The warning comes with a link and with a typed code. Gil enrols in a private window anyway, and closes it.
const invitation = invite('gil', '--email', 'gil@example.com');
const closed = await device();
await closed.goto(invitation);
await sees(closed, PRIVATE);
await closed.goto(ISSUER);
await type(closed, 'Have an invitation?', invitation);
await sees(closed, PRIVATE);
await enrol(closed, invitation, PIN);
await closed.context().close();

const page = await device();
await page.goto(ISSUER);
await examine(page, 'unknown-browser', 'Have you signed in before?');
/** Returns all that a visitor learns. @param {string} name */
async function askForEmail(name) {
  await click(page, 'Send me an invitation');
  const replied = page.waitForResponse('**/api/mail');
  await type(page, 'no email will come', name);
  await sees(page, 'Request received');
  const reply = await replied;
  const learnt = [reply.status(), await reply.text(), await page.innerText('main')];
  await click(page, 'Back');
  return learnt;
}
const unknown = await askForEmail('nobody');
assert.deepEqual(await askForEmail('gil'), unknown);
assert.match(unknown[2], /no email will come: ask your administrator/);
while (!/invitation-not-sent gil .* has had a device/.test(dta('user', 'events'))) await setTimeout(50);
assert.doesNotMatch(dta('user', 'events'), /nobody/);

/** Signs out, and opens the start page. @param {Page} tab */
async function comeBack(tab) {
  await tab.context().clearCookies();
  await tab.goto(ISSUER);
}
/** @param {Page} tab */
async function offered(tab) {
  await sees(tab, 'Who is signing in?');
  return (await tab.locator('main button:not(.quiet)').allInnerTexts()).sort();
}

// Hal is removed and added again, so the browser asks for the new user's PIN at once.
await enrol(page, invite('hal'), PIN);
dta('user', 'remove', 'hal');
await enrol(page, invite('Hal'), PIN);
await comeBack(page);
await sees(page, 'Hal, your PIN');
await click(page, 'I am somebody else');
assert.deepEqual(await offered(page), ['Hal']);

// Without an answer from the verifier, nobody is left out. A wrong answer deletes nothing.
await page.route('**/api/key', (route) => route.abort());
await comeBack(page);
assert.deepEqual(await offered(page), ['Hal', 'hal (earlier account)']);
await page.route('**/api/key', (route) => route.fulfill({ status: 403, json: { error: 'removed' } }));
await comeBack(page);
await sees(page, /your PIN|cannot sign in here/);
await page.unroute('**/api/key');

// He is renamed, and a third user gets the name. Both tokens work, and an application's hint means the third user.
dta('user', 'rename', 'Hal', 'harold');
await enrol(page, invite('hal'), PIN);
dta('app', 'add', 'wiki', '--redirect', APP);
await page.context().clearCookies();
const fields = { client_id: 'wiki', redirect_uri: APP, response_type: 'code', scope: 'openid', login_hint: 'hal' };
await page.goto(`${ISSUER}/authorize?${new URLSearchParams(fields)}`);
await sees(page, /^hal, your PIN/);
await comeBack(page);
assert.deepEqual(await offered(page), ['Hal (earlier account)', 'hal']);
await click(page, 'Hal (earlier account)');
await type(page, 'your PIN', PIN);
await sees(page, 'You are signed in as harold');
await comeBack(page);
assert.deepEqual(await offered(page), ['hal', 'harold']);
await browser.close();
