// The story that firefox.js and webkit.js share. Alice enrols, restarts her browser, and signs in to an application.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import * as oidc from 'openid-client';
import { openBrowser } from './webdriver.js';

const { DTA, ISSUER, PORT } = process.env;
// To the browser, the application is another site than the login.
const [PIN, APP] = ['904711', `http://127.0.0.1:${PORT}`];
const dta = (...words) => execFileSync(DTA, words, { encoding: 'utf8', stdio: 'pipe' }).trim();

/** Starts an application on openid-client, and returns the list to which it adds the claims of each ID token. */
async function startApplication() {
  const redirect_uri = `${APP}/in`;
  dta('app', 'add', 'wiki', '--name', 'Team wiki', '--public', '--refresh-tokens', '--redirect', redirect_uri);
  const config = await oidc.discovery(new URL(ISSUER), 'wiki', {}, oidc.None());
  oidc.enableNonRepudiationChecks(config);
  const [verifier, state, nonce] = [oidc.randomPKCECodeVerifier(), oidc.randomState(), oidc.randomNonce()];
  const pkce = { code_challenge: await oidc.calculatePKCECodeChallenge(verifier), code_challenge_method: 'S256' };
  const location = oidc.buildAuthorizationUrl(config, { redirect_uri, scope: 'openid profile', state, nonce, ...pkce });
  const logins = [];
  const server = createServer(async (request, reply) => {
    const url = new URL(request.url, APP);
    if (url.pathname === '/') return reply.writeHead(303, { location: location.href }).end();
    if (url.pathname !== '/in') return reply.writeHead(404).end();
    const checks = { pkceCodeVerifier: verifier, expectedState: state, expectedNonce: nonce };
    logins.push((await oidc.authorizationCodeGrant(config, url, checks)).claims());
    reply.writeHead(200, { 'content-type': 'text/html' }).end(`<main>This is login ${logins.length}.</main>`);
  });
  await once(server.listen(PORT, '127.0.0.1').unref(), 'listening');
  return logins;
}

/** Runs the story in the browser that `setup` describes to `openBrowser`. */
export async function enrolRestartAndSignIn(setup) {
  const logins = await startApplication();

  let browser = await openBrowser(setup);
  await browser.goTo(dta('user', 'add', 'Alice'));
  await browser.type('Alice, choose a PIN', PIN);
  await browser.type('Repeat the PIN', PIN);
  await browser.sees('You are signed in as Alice');
  await browser.close();

  // The profile keeps the device's token and keys. The session's cookie has ended with the browser.
  browser = await openBrowser(setup);
  await browser.goTo(APP);
  await browser.sees('Sign in to continue to Team wiki');
  await browser.type('Alice, your PIN', '111111');
  await browser.sees('Wrong PIN. 2 attempts left on this device.');
  assert.deepEqual(logins, []);
  await browser.type('Alice, your PIN', PIN);
  await browser.sees('1 wrong PIN was typed on this device.');
  await browser.click('Continue');
  await browser.sees('This is login 1.');
  assert.equal(logins[0].sub, JSON.parse(dta('user', 'show', 'alice', '--json')).id);
  assert.equal(logins[0].preferred_username, 'Alice');

  await browser.goTo(ISSUER);
  await browser.click('Where you are signed in');
  await browser.sees('This site, in a browser');
  await browser.sees('Team wiki');
  await browser.click('Back');

  // After the sign-out, the application gets no code without the PIN.
  await browser.click('Sign out');
  await browser.sees('You are signed out');
  await browser.goTo(APP);
  await browser.sees('Alice, your PIN');
  assert.equal(logins.length, 1);
  await browser.close();
}
