// What the page costs on a slow link: the bytes, the requests and their order, at a first visit and at a later sign-in.
import assert from 'node:assert/strict';
import { X509Certificate, createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { ISSUER, PHONE, browser, click, dta, enrol, launch, sees } from './stage.js';

const APP = 'https://wiki.example/';
dta('app', 'add', 'wiki', '--redirect', APP);

// The usual browser ignores the certificate's error, and Chromium then caches nothing. This one trusts the portal's key.
await browser.close();
const certificate = new X509Certificate(readFileSync(`${dirname(process.env.NODE_EXTRA_CA_CERTS)}/tls.pem`));
const keyHash = createHash('sha256').update(certificate.publicKey.export({ type: 'spki', format: 'der' }));
const trusting = await launch(`--ignore-certificate-errors-spki-list=${keyHash.digest('base64')}`);
const page = await trusting.newPage({ locale: 'en-GB', ...PHONE });
page.setDefaultTimeout(120_000);

/** @type {Map<string, { name: string, isDone: boolean, bytes: number, headers?: Record<string, string> }>} */
const requests = new Map();
const network = await page.context().newCDPSession(page);
await network.send('Network.enable');
/** The path of each document that the browser has asked for. Each costs a round trip. @type {string[]} */
const navigations = [];
network.on('Network.requestWillBeSent', ({ requestId, request, type }) => {
  const { pathname } = new URL(request.url);
  requests.set(requestId, { name: pathname.split('/').pop(), isDone: false, bytes: 0 });
  if (type === 'Document') navigations.push(pathname);
});
const update = (/** @type {string} */ id, /** @type {object} */ facts) => Object.assign(requests.get(id) ?? {}, facts);
network.on('Network.responseReceived', ({ requestId, response }) => update(requestId, { headers: response.headers }));
network.on('Network.loadingFinished', ({ requestId, encodedDataLength }) =>
  update(requestId, { isDone: true, bytes: encodedDataLength }),
);
network.on('Network.loadingFailed', ({ requestId }) => update(requestId, { isDone: true }));

/** Opens `address`, and returns its requests once the page says `text`. @param {string} address @param {string} text */
async function load(address, text) {
  await page.goto('about:blank');
  requests.clear();
  navigations.length = 0;
  await page.goto(address);
  await sees(page, text);
  while ([...requests.values()].some(({ isDone }) => !isDone)) await page.waitForTimeout(20);

  const all = [...requests.values()];
  const bytes = all.reduce((sum, one) => sum + one.bytes, 0);
  console.log(`${text}: ${all.length} requests, ${bytes} bytes`);
  return { all, bytes };
}

const invitation = dta('user', 'add', 'ann');
const first = await load(invitation, 'choose a PIN');
assert.ok(first.all.some(({ name, bytes }) => name === 'page.wasm' && bytes > 50_000));
assert.ok(first.bytes <= 125_000, `a first visit takes ${first.bytes} bytes`);

await enrol(page, invitation, '904711');
await click(page, 'Sign out');
await sees(page, 'You are signed out');
const fields = { client_id: 'wiki', redirect_uri: APP, response_type: 'code', scope: 'openid' };
const signIn = `${ISSUER}/authorize?${new URLSearchParams(fields)}`;
const later = await load(signIn, 'ann, your PIN');
assert.ok(later.bytes <= 35_000, `a sign-in takes ${later.bytes} bytes`);
assert.ok(later.all.length <= 17, later.all.map(({ name }) => name).join(' '));

// One round trip comes before the scripts. The page still has the address and the policy that a redirect leads to.
assert.deepEqual(navigations, ['/authorize']);
assert.ok(page.url().startsWith(`${ISSUER}/#request=`), page.url());
const policyOf = ({ all: [{ headers }] }) => [headers['content-security-policy'], headers['x-frame-options']];
assert.deepEqual(policyOf(later), policyOf(first));

// Scripts are still never cached. The page and the verifier's replies, which may hold secrets, are never compressed.
const headersOf = (/** @type {RegExp} */ names) =>
  later.all
    .filter(({ name }) => names.test(name))
    .map(({ headers }) => `${headers['cache-control']} ${headers['content-encoding']}`);
assert.deepEqual(headersOf(/\.js$/), Array(8).fill('no-store br'));
assert.deepEqual(headersOf(/^(authorize|context|permit)$/), Array(3).fill('no-store undefined'));

// A client that does not ask for Brotli gets the plain file.
for (const wish of ['identity', 'gzip', 'gzip, br;q=0']) {
  const reply = await page.request.get(`${ISSUER}/page.js`, {
    ignoreHTTPSErrors: true,
    headers: { 'accept-encoding': wish },
  });
  assert.deepEqual([reply.headers()['content-encoding'], reply.headers().vary], [undefined, 'accept-encoding'], wish);
}

// A link's own fragment selects nothing.
await load(`${signIn}#approve=`, 'ann, your PIN');

// Under another name of the portal, the browser has no device. So the page moves to its own origin.
const ALIAS = 'https://alias.example';
await page.route(`${ALIAS}/**`, async (route) => {
  const options = { ignoreHTTPSErrors: true, headers: { 'sec-fetch-mode': 'navigate' }, maxRedirects: 0 };
  const response = await page.request.get(route.request().url().replace(ALIAS, ISSUER), options);
  // The page may have left by now.
  await route.fulfill({ response }).catch(() => {});
});
await page.goto(signIn.replace(ISSUER, ALIAS), { waitUntil: 'commit' });
await sees(page, 'ann, your PIN');
assert.ok(page.url().startsWith(`${ISSUER}/#request=`), page.url());

// After the scripts, one round trip is left: nothing that the PIN pad needs waits for the context.
const others = Promise.all(['en.json', 'page.wasm', 'permit'].map((name) => page.waitForRequest(`**/${name}`)));
await page.route('**/api/context', (route) => others.then(() => route.continue()));
await load(signIn, 'ann, your PIN');
await trusting.close();
