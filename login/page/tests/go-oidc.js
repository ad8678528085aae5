// A terminal on go-oidc and golang.org/x/oauth2, tests/outside/terminal.go, signs in and checks its ID token.
import assert from 'node:assert/strict';
import { inRepository, linesOf } from './outside.js';
import { PHONE, browser, click, device, dta, enrol, sees, type } from './stage.js';

const PIN = '904711';
const phone = await device(PHONE);
await enrol(phone, dta('user', 'add', 'ann'), PIN);
dta('app', 'add', 'cluster', '--public', '--device-grant', '--name', 'Cluster');

const nextLine = linesOf(inRepository('target/go/terminal'), ['cluster', 'wiki']);
await phone.goto(await nextLine());
await sees(phone, 'Sign a TV or program in to Cluster?');
await click(phone, 'Continue');
await type(phone, 'sign the TV or program in to Cluster', PIN);
await sees(phone, 'The TV or program is signed in to Cluster');

assert.equal(await nextLine(), 'ann is signed in to cluster');
assert.equal(await nextLine(), 'oidc: expected audience "wiki" got ["cluster"]');
await browser.close();
