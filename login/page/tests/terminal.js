// A program on openid-client that knows only OAuth's metadata. It pushes a request, and signs in without a browser.
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import * as oidc from 'openid-client';
import { ISSUER, PHONE, PORT, browser, click, device, dta, enrol, examine, sees, type } from './stage.js';

const [PIN, BACK] = ['904711', `http://127.0.0.1:${PORT}/in`];
const discover = () => oidc.discovery(new URL(ISSUER), 'cli', {}, oidc.None(), { algorithm: 'oauth2' });
const phone = await device(PHONE);
await enrol(phone, dta('user', 'add', 'ann'), PIN);

// No application of this site may sign, and none has the device grant yet.
dta('app', 'add', 'cli', '--public', '--name', 'Cluster', '--refresh-tokens', '--redirect', BACK);
const plain = await discover();
assert.equal(plain.serverMetadata().device_authorization_endpoint, undefined);
const server = createServer((_, reply) => reply.end()).listen(PORT, '127.0.0.1');
const pkceCodeVerifier = oidc.randomPKCECodeVerifier();
const pushed = await oidc.buildAuthorizationUrlWithPAR(plain, {
  redirect_uri: BACK,
  scope: 'openid',
  code_challenge: await oidc.calculatePKCECodeChallenge(pkceCodeVerifier),
  code_challenge_method: 'S256',
});
await phone.goto(pushed.href);
await type(phone, 'continue to Cluster', PIN);
await phone.waitForURL((url) => url.href.startsWith(BACK));
const { sub } = (await oidc.authorizationCodeGrant(plain, new URL(phone.url()), { pkceCodeVerifier })).claims();

dta('app', 'set', 'cli', '--device-grant');
const config = await discover();
oidc.enableNonRepudiationChecks(config);
assert.ok(config.serverMetadata().grant_types_supported.includes('urn:ietf:params:oauth:grant-type:device_code'));
const ask = () => oidc.initiateDeviceAuthorization(config, { scope: 'openid profile' });
/** Without the pause of five seconds. @param {oidc.DeviceAuthorizationResponse} asked */
const poll = (asked) => oidc.pollDeviceAuthorizationGrant(config, { ...asked, interval: 1 });

// Somebody has sent Ann the link of his own terminal.
const sent = await ask();
await phone.goto(`${sent.verification_uri}?user_code=${sent.user_code}`);
await examine(phone, 'terminal', 'Sign a TV or program in to Cluster?');
await sees(phone, 'Did somebody send you this code');
await sees(phone, 'It will stay signed in');
await sees(phone, 'That lasts for 30 days');
await sees(phone, 'It can see your name.');
assert.equal(await phone.locator('.code').innerText(), sent.user_code);
// The page does not claim to have ended a code that still works.
await phone.route('**/api/decline', (route) => route.abort(), { times: 1 });
await click(phone, 'Not me');
await sees(phone, 'There is no connection');
await click(phone, 'Not me');
await sees(phone, 'Nobody was signed in');
await assert.rejects(poll(sent), { error: 'access_denied' });

// A browser that is not set up says what the code is for.
const stranger = await device();
await stranger.goto(ISSUER);
await type(stranger, 'Have an invitation?', (await ask()).user_code);
await sees(stranger, 'That code is for another screen');

// Her own. She has a session, and the page asks for the PIN all the same.
const own = await ask();
const polling = poll(own);
await phone.goto(own.verification_uri);
await type(phone, 'The code on that screen', own.user_code.toLowerCase());
await sees(phone, 'It is on the same network');
await click(phone, 'Continue');
await type(phone, 'sign the TV or program in to Cluster', PIN);
await examine(phone, 'terminal-done', 'The TV or program is signed in to Cluster');
const tokens = await oidc.refreshTokenGrant(config, (await polling).refresh_token);
assert.equal((await oidc.fetchUserInfo(config, tokens.access_token, sub)).preferred_username, 'ann');

// She sees the terminal among her sessions, as the operator does, and ends it.
await click(phone, 'Done');
await click(phone, 'Where you are signed in');
await examine(phone, 'sessions', 'Cluster, on a TV or in a program');
const sessions = () => JSON.parse(dta('user', 'sessions', 'ann', '--json'));
assert.deepEqual(
  sessions()
    .map(({ kind }) => kind)
    .toSorted(),
  ['application', 'browser', 'terminal'],
);
await click(phone, 'End: Cluster, on a TV or in a program');
await phone.getByText('on a TV or in a program').waitFor({ state: 'detached' });
await assert.rejects(oidc.refreshTokenGrant(config, tokens.refresh_token), { error: 'invalid_grant' });
const { id } = sessions().find(({ kind }) => kind === 'application');
assert.match(dta('user', 'sign-out', 'ann', id), /^\w{12} {2}browser .* on Chrome on \w+\s*$/);
assert.throws(() => dta('user', 'sign-out', 'ann', id), /has no session/);
await click(phone, 'End: This site, in a browser');
await type(phone, 'ann, your PIN', PIN);
await sees(phone, 'You are signed in');
await click(phone, 'Where you are signed in');
await click(phone, 'Sign out everywhere');
await examine(phone, 'sessions-all', 'Sign out everywhere?');
await click(phone, 'Sign out everywhere');
await sees(phone, 'You are signed out everywhere');
await click(phone, 'Sign in');
await sees(phone, 'ann, your PIN');
assert.deepEqual(JSON.parse(dta('user', 'sign-out', 'ann', '--all', '--json')), []);

// The page names each API that the terminal can reach, as text, and in each of its languages.
const [ORDERS, PAYROLL] = ['https://orders.example', 'https://payroll.example'];
dta('app', 'add', 'orders', '--resource', ORDERS, '--name', '<b>Orders</b>');
dta('app', 'add', 'payroll', '--resource', PAYROLL, '--group', 'accounting');
dta('app', 'set', 'cli', '--may-call', ORDERS, '--may-call', PAYROLL);
const apis = () => phone.locator('li strong, li small').allInnerTexts();
await phone.goto((await ask()).verification_uri_complete);
await examine(phone, 'terminal-apis', 'It can use these APIs as you');
assert.deepEqual(await apis(), ['<b>Orders</b>', ORDERS, 'payroll', PAYROLL]);
await click(phone, 'Deutsch');
await sees(phone, 'kann diese APIs in Ihrem Namen nutzen');
await sees(phone, 'Das gilt 30 Tage');
await click(phone, 'English');
await sees(phone, 'It can use these APIs as you');

// Ann is not in the group of the API that this terminal wants, so the page asks for no PIN.
dta('app', 'set', 'cli', '--refresh-tokens=false');
await phone.goto((await oidc.initiateDeviceAuthorization(config, { resource: PAYROLL })).verification_uri_complete);
await sees(phone, 'Its access ends within an hour');
assert.deepEqual(await apis(), ['payroll', PAYROLL]);
await click(phone, 'Continue');
await examine(phone, 'terminal-denied', 'needs both Cluster and the API payroll');
assert.equal(await phone.locator('input').count(), 0);

// Nor does it for a code that has ended while she read.
const ended = await ask();
await phone.goto(ended.verification_uri_complete);
await sees(phone, 'Sign a TV or program in');
await phone.request.post(`${ISSUER}/api/decline`, { data: { code: ended.user_code } });
await click(phone, 'Continue');
await sees(phone, 'This code is mistyped, used or expired');
assert.equal(await phone.locator('input').count(), 0);

dta('app', 'set', 'cli', '--device-grant=false');
await assert.rejects(ask(), { error: 'unauthorized_client', status: 400 });
await browser.close();
server.close();
