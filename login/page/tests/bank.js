// An application on openid-client, which lets a phone sign in another screen, and asks for signatures.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import * as oidc from 'openid-client';
import {
  ISSUER,
  PHONE,
  PORT,
  browser,
  click,
  device,
  dta,
  enrol,
  examine,
  forTheManual,
  pictureOf,
  sees,
  sideBySide,
  type,
} from './stage.js';

const [PIN, APP, TEXT] = [
  '904711',
  `http://127.0.0.1:${PORT}`,
  'Pay 25.00 € to <b>Müller & Co</b>\nOrder 1042' + '\n1 book'.repeat(50),
];
const { client_secret } = JSON.parse(
  dta('app', 'add', 'bank', '--name', 'Bank', '--phone', '--may-sign', '--redirect', `${APP}/in`, '--json'),
);
const config = await oidc.discovery(new URL(ISSUER), 'bank', client_secret);
oidc.enableNonRepudiationChecks(config);
let [nonce, tokens] = [];
const server = createServer(async ({ url }, reply) => {
  if (url.startsWith('/in')) {
    tokens = await oidc
      .authorizationCodeGrant(config, new URL(url, APP), { expectedNonce: nonce })
      .catch((error) => error);
    return reply
      .setHeader('content-type', 'text/html')
      .end(`<link rel="icon" href="data:,"><main>${tokens.error ?? tokens.claims().amr}.</main>`);
  }
  const asking = { redirect_uri: `${APP}/in`, scope: 'openid', nonce: (nonce = oidc.randomNonce()) };
  const authorization_details = JSON.stringify([{ type: 'sign', text: TEXT, sha256: 'ab'.repeat(32) }]);
  const location =
    url === '/sign'
      ? await oidc.buildAuthorizationUrlWithPAR(config, { ...asking, authorization_details })
      : oidc.buildAuthorizationUrl(config, asking);
  reply.writeHead(303, { location: location.href }).end();
}).listen(PORT, '127.0.0.1');

const [phone, screen] = [await device(PHONE), await device()];
await enrol(phone, dta('user', 'add', 'ann'), PIN);
const shownOn = (page) => page.locator('.code').innerText();
async function newCode() {
  await screen.goto(APP);
  await click(screen, 'Use my phone');
  return shownOn(screen);
}
/** @param {string} code @param {(caption: string, page: import('playwright-core').Page) => unknown} [atEachStep] */
async function approve(code, atEachStep = () => {}) {
  await atEachStep('The screen shows a code', screen);
  await phone.goto(`${ISSUER}/#approve=${code}`);
  await sees(phone, 'Sign another screen in to Bank?');
  await atEachStep('The phone says who asks', phone);
  await click(phone, 'Continue');
  await sees(phone, 'sign the other screen in to Bank');
  await atEachStep('It asks for the PIN', phone);
  await phone.keyboard.type(`${PIN}\n`);
  await sees(phone, 'Type these digits');
  await atEachStep('Its digits go to the screen', phone);
  return shownOn(phone);
}

// Somebody has mailed Ann the code of his own screen, and she approves it. He can only guess.
const guess = (await approve(await newCode())) === '000-000' ? '000001' : '000000';
for (const answer of ['2 attempts left', '1 attempt left', 'show a new one']) {
  await screen.getByRole('textbox').fill(guess);
  await click(screen, 'Continue');
  await sees(screen, answer);
}
assert.equal(tokens, undefined);

await click(phone, 'Done');
await click(phone, 'Sign in another screen');
await type(phone, 'The code on that screen', (await newCode()).toLowerCase());
await examine(screen, 'use-phone', 'Scan this with your phone');
await examine(phone, 'approve', 'Sign another screen in to Bank?');
await click(phone, 'Not me');
await sees(phone, 'Nobody was signed in');

// Codes that screens have abandoned do not keep the next from this network waiting.
for (let abandoned = 0; abandoned < 5; abandoned++) await newCode();

const steps = [];
const digits = await approve(await newCode(), async (caption, page) => steps.push([caption, await pictureOf(page)]));
forTheManual('phone', await sideBySide(steps));
await examine(phone, 'digits', 'Never send them');
// Each code is given once, and outlasts a change of language.
for (const page of [phone, screen]) {
  const code = await shownOn(page);
  await click(page, 'Deutsch');
  await sees(page, 'Ziffern');
  assert.equal(await shownOn(page), code);
  await click(page, 'English');
  await sees(page, 'digits');
}
await screen.getByRole('textbox').pressSequentially('123456789012');
assert.equal(await screen.getByRole('textbox').inputValue(), '123456');
await screen.getByRole('textbox').fill('');
await type(screen, 'Scan this', digits);
await sees(screen, 'pin,swk,mfa,mca.');
await screen.goto(APP);
await sees(screen, 'Have an invitation?');
await sees(screen, 'continue to Bank');

await phone.goto(`${APP}/sign`);
await click(phone, 'Do not sign');
await sees(phone, 'access_denied');
await phone.goto(`${APP}/sign`);
await sees(phone, 'Bank asks you to sign');
assert.equal(await phone.evaluate(() => window.scrollY), 0);
await examine(phone, 'sign', 'Bank asks you to sign');
assert.equal(await phone.locator('.text').innerText(), TEXT);
await phone.locator('[type=password]').focus();
await type(phone, 'Bank asks you to sign', PIN);
await sees(phone, 'pin,swk,mfa.');

// The manual's script, with nothing but two files.
writeFileSync('jwks.json', await (await fetch(`${ISSUER}/jwks`)).text());
const script = readFileSync(
  new URL('../../../docs/reference/applications/openid-connect.md', import.meta.url),
  'utf8',
).match(/```js\n(import \{ readFileSync[^`]*)```/)[1];
function check(receipt) {
  writeFileSync('receipt.jwt', receipt);
  const here = script.replace("'jose'", JSON.stringify(import.meta.resolve('jose')));
  return spawnSync('node', ['--input-type=module'], { input: here, encoding: 'utf8' });
}
assert.deepEqual(JSON.parse(check(tokens.id_token).stdout), {
  iss: ISSUER,
  aud: 'bank',
  sub: tokens.claims().sub,
  nonce,
  text: TEXT,
});
const [head, , signature] = tokens.id_token.split('.');
const altered = Buffer.from(JSON.stringify(tokens.claims()).replace('25.00', '95.00')).toString('base64url');
assert.match(check([head, altered, signature].join('.')).stderr, /signature verification failed/);

dta('app', 'set', 'bank', '--group', 'customers');
await phone.goto(`${APP}/sign`);
await examine(phone, 'not-allowed-to-sign', 'ann is in none of them');
assert.equal(await phone.locator('[type=password]').count(), 0);
assert.equal(JSON.parse(dta('user', 'events', 'ann', '--json')).at(-1).what, 'not-allowed');
await browser.close();
server.close();
