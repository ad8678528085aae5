// Dora and Emil take turns at one browser, in each pair of the ways to use it. Nobody is ever left in the other's place.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { decodeJwt } from 'jose';
import { PIN, confirm } from './adding.js';
import { ISSUER, PORT, browser, click, device, dta, sees, type } from './stage.js';

/**
 * @import { Page } from 'playwright-core'
 * @typedef {{ access_token: string, id_token: string }} Tokens
 * @typedef {(name: string) => Promise<Tokens | void>} Way Returns what an application has got for this browser.
 */

const APP = `http://127.0.0.1:${PORT}/`;
const PEOPLE = ['dora', 'emil'];
const flags = ['--phone', '--may-sign', '--device-grant', '--radius', '--password-form', APP, '--json'];
const { client_secret } = JSON.parse(
  dta('app', 'add', 'wiki', '--redirect', APP, '--backchannel-logout', APP, ...flags),
);

/** The sessions of whose end the wiki has heard. @type {Set<unknown>} */
const loggedOut = new Set();
const wiki = createServer(async (request, reply) => {
  const token = new URLSearchParams(await text(request)).get('logout_token');
  if (token) loggedOut.add(decodeJwt(token).sid);
  reply.writeHead(200, { 'content-type': 'text/html' }).end('<link rel="icon" href="data:,"><main>the wiki</main>');
});
await once(wiki.listen(PORT, '127.0.0.1').unref(), 'listening');

/** @param {string} path @param {Record<string, string>} fields */
async function asWiki(path, fields) {
  const body = new URLSearchParams({ client_id: 'wiki', client_secret, ...fields });
  return (await fetch(ISSUER + path, { method: 'POST', body })).json();
}
/** @param {Tokens} tokens */
const works = async ({ access_token }) =>
  (await fetch(`${ISSUER}/userinfo`, { headers: { authorization: `Bearer ${access_token}` } })).ok;
/** @param {Page} page @returns {Promise<string | undefined>} */
const signedInAt = async (page) =>
  (await (await page.request.post(`${ISSUER}/api/context`, { data: {} })).json()).account?.name;

/** A new fragment alone would leave the last view on the screen for a moment. @param {Page} page @param {string} address */
async function open(page, address) {
  await page.goto('about:blank');
  await page.goto(address);
}

const shared = await device();
/** @type {Record<string, Page>} */
const phones = {};
for (const name of PEOPLE) {
  dta('user', 'add', name);
  phones[name] = await device();
  for (const page of [phones[name], shared]) {
    await open(page, dta('user', 'invite', name));
    for (const asking of ['choose a PIN', 'Repeat the PIN']) await type(page, asking, PIN);
    await sees(page, /You are signed in|replace another/);
  }
}

/** @param {string} name */
const requestFor = (name) => ({
  client_id: 'wiki',
  redirect_uri: APP,
  response_type: 'code',
  scope: 'openid',
  nonce: 'n',
  prompt: 'login',
  login_hint: name,
});
/** @param {Record<string, string>} fields */
const authorize = (fields) => shared.goto(`${ISSUER}/authorize?${new URLSearchParams(fields)}`);
/** @returns {Promise<Tokens>} */
async function arrive() {
  await sees(shared, 'the wiki');
  const code = new URL(shared.url()).searchParams.get('code');
  return asWiki('/token', { grant_type: 'authorization_code', redirect_uri: APP, code });
}

/** The TVs are not in this browser, so they stay signed in. @type {Tokens[]} */
const tvs = [];
/** @type {Record<string, Way>} */
const WAYS = {
  async pin(name) {
    await authorize(requestFor(name));
    await type(shared, `${name}, your PIN`, PIN);
    return arrive();
  },
  async pinAndClose(name) {
    const tokens = await WAYS.pin(name);
    await shared.context().clearCookies({ name: /dta-(session|browser)/ });
    return tokens;
  },
  async phone(name) {
    await authorize(requestFor(name));
    await click(shared, 'Use my phone');
    await open(phones[name], `${ISSUER}/#approve=${await shared.innerText('.code')}`);
    await click(phones[name], 'Continue');
    await confirm(phones[name], 'sign the other screen in', 'Type these digits');
    await type(shared, 'Scan this', await phones[name].innerText('.code'));
    return arrive();
  },
  async signature(name) {
    const authorization_details = JSON.stringify([{ type: 'sign', text: 'I agree' }]);
    const { request_uri } = await asWiki('/par', { ...requestFor(name), authorization_details });
    await authorize({ client_id: 'wiki', request_uri });
    await type(shared, `${name}, your PIN`, PIN);
    return arrive();
  },
  async tv(name) {
    const { device_code, verification_uri_complete } = await asWiki('/device_authorization', {});
    await open(shared, verification_uri_complete);
    for (const button of ['Continue', name]) await click(shared, button);
    await type(shared, `${name}, your PIN`, PIN);
    await click(shared, 'Done');
    await sees(shared, 'Who is signing in?');
    tvs.push(await asWiki('/token', { grant_type: 'urn:ietf:params:oauth:grant-type:device_code', device_code }));
  },
  async password(name) {
    await open(shared, `${ISSUER}/#password=wiki&state=s`);
    await click(shared, name);
    await type(shared, `${name}, your PIN`, PIN);
    await sees(shared, 'the wiki');
  },
};

// In this sequence each way follows each way once (a de Bruijn sequence), so that one turn tests one pair.
const all = Object.keys(WAYS);
const turns = [...all.flatMap((way, at) => [way, ...all.slice(at + 1).flatMap((later) => [way, later])]), all[0]];
const pairs = turns.map((way, at) => `${way} after ${turns[at - 1]}`);
assert.equal(new Set(pairs.slice(1)).size, all.length ** 2);

/** @type {Tokens[]} */
const displaced = [];
/** @type {Tokens | void} */
let last;
for (const [at, way] of turns.entries()) {
  const own = await WAYS[way](PEOPLE[at % 2]);
  assert.equal(await signedInAt(shared), way === 'pin' ? PEOPLE[at % 2] : undefined, pairs[at]);
  assert.ok(!own || (await works(own)), pairs[at]);
  assert.ok(!last || !(await works(last)), pairs[at]);
  if (last) displaced.push(last);
  last = own;
}
while (!displaced.every(({ id_token }) => loggedOut.has(decodeJwt(id_token).sid))) await setTimeout(50);
for (const tv of tvs) assert.ok(await works(tv));
for (const name of PEOPLE) assert.equal(await signedInAt(phones[name]), name);

// Dora leaves the code for a new device on the screen. It ends when she signs out, and when Emil takes over.
const signOut = async () => {
  await open(shared, ISSUER);
  await click(shared, 'Sign out');
};
const tab = await shared.context().newPage();
for (const leave of [signOut, () => WAYS.phone('emil')]) {
  await WAYS.pin('dora');
  await open(tab, ISSUER);
  await click(tab, 'Add a device');
  await confirm(tab, 'confirm with your PIN', 'Scan this');
  const code = await tab.innerText('.code');
  await leave();
  await sees(tab, 'Who is signing in?');
  await open(tab, `${ISSUER}/#code=${code}`);
  await sees(tab, 'This invitation is mistyped, used or expired');
}
await browser.close();
