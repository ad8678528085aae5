// The connection from the console to the verifier breaks at each kind of change, before and after its effect. The change
// is made once, and Ada sees its result.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, readdirSync } from 'node:fs';
import { createServer, request } from 'node:http';
import { resolve } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { ISSUER, PHONE, awaitTomorrowsPermits, browser, click, dta, examine, sees } from './stage.js';

/** @typedef {{ hasEffect: boolean, staysDown: boolean }} Cut */

process.env.RELAY = resolve('relay.sock');
const { CONSOLE_SOCKET, DESK, member, stopClock, user } = await import('./desk.js');

/** @type {?Cut} */
let nextCut = null;
let isDown = false;
// The console names no host on a Unix socket.
const relay = createServer({ requireHostHeader: false }, async (incoming, outgoing) => {
  const body = await buffer(incoming);
  const { order } = JSON.parse(body);
  const cut = order.add || order.change || order.administer?.user || order.administer?.app ? nextCut : null;
  const pass = async () => {
    const sent = request({ socketPath: CONSOLE_SOCKET, method: 'POST', headers: incoming.headers, agent: false });
    const [reply] = await once(sent.end(body), 'response');
    return { status: reply.statusCode, content: await buffer(reply) };
  };

  if (cut) {
    if (cut.hasEffect) await pass();
    [isDown, nextCut] = [cut.staysDown, null];
  }
  if (cut || isDown) return incoming.socket.destroy();
  const { status, content } = await pass();
  outgoing.writeHead(status).end(content);
});
await once(relay.listen(process.env.RELAY).unref(), 'listening');

const ada = await member('ada', 'root', PHONE);
await ada.goto(DESK);
await sees(ada, 'Latest events');
await awaitTomorrowsPermits();
stopClock(0);

const changes = () => JSON.parse(dta('user', 'events', '--json')).filter(({ address }) => address === 'console ada');
/** @type {string[]} */
const secrets = [];

async function invitationWorks() {
  const code = (await ada.innerText('.link')).split('code=')[1];
  assert.equal((await ada.request.post(`${ISSUER}/api/invitation`, { data: { code } })).status(), 200);
  secrets.push(code);
}
async function secretWorks() {
  const client_secret = await ada.locator('dd').last().innerText();
  const form = { client_id: 'wiki', client_secret, token: 'none' };
  assert.equal((await ada.request.post(`${ISSUER}/revoke`, { form })).status(), 200);
  secrets.push(client_secret);
}

/** @param {Cut} cut @param {string} address @param {string} button @param {Record<string, string>} [typed] */
async function submit(cut, address, button, typed = {}) {
  await ada.goto(DESK + address);
  for (const [name, value] of Object.entries(typed)) await ada.locator(`[name=${name}]:visible`).fill(value);
  nextCut = cut;
  await Promise.all([ada.waitForEvent('load'), click(ada, button)]);
  assert.equal(nextCut, null, button);
}
async function tryAgain() {
  await sees(ada, 'has not confirmed your change');
  isDown = false;
  await Promise.all([ada.waitForEvent('load'), click(ada, 'Try again')]);
}

const AFTER = { hasEffect: true, staysDown: true };
const forms = [
  { at: ['/add', 'Add and invite', { name: 'neo' }], check: invitationWorks },
  { at: ['/user?name=neo', 'Invite with a QR code'], check: invitationWorks },
  { at: ['/user?name=neo', 'Disable'] },
  { at: ['/describe?name=neo', 'Save', { name: 'neon' }] },
  { at: ['/remove?name=neon', 'Remove permanently'] },
  { at: ['/app/add', 'Add', { id: 'wiki', redirect: 'https://wiki.example/' }], check: secretWorks },
  { at: ['/app/secret?id=wiki', 'Replace the secret'], check: secretWorks },
  { at: ['/app/remove?id=wiki', 'Remove permanently'] },
];
/** The events of each form, when its first attempt never arrives. @type {string[][]} */
const expected = [];
for (const cut of [{ hasEffect: false, staysDown: false }, { hasEffect: true, staysDown: false }, AFTER]) {
  for (const [index, { at, check }] of forms.entries()) {
    const before = changes().length;
    await submit(cut, ...at);
    // Otherwise the console has asked by itself.
    if (cut.staysDown || !cut.hasEffect) await tryAgain();

    if (check) await check();
    else if (cut.hasEffect) await sees(ada, 'your change was made');
    const kinds = changes()
      .slice(before)
      .map(({ what }) => what);
    assert.ok(kinds.length > 0, at[1]);
    assert.deepEqual(kinds, (expected[index] ??= kinds), at[1]);
  }
}

// A reload repeats the form too, and does not undo what an operator has done meanwhile.
dta('user', 'add', 'kim');
await submit(AFTER, '/user?name=kim', 'Disable');
await examine(ada, 'console-unconfirmed', 'It is safe to try again');
dta('user', 'enable', 'kim');
const enabled = user('kim');
isDown = false;
await ada.reload();
await examine(ada, 'console-change-made', 'your change was made');
assert.deepEqual(user('kim'), enabled);

// No secret that was shown again is in the verifier's files.
const STATE = 'var/lib/dta-login/login';
const files = readdirSync(STATE).filter((name) => name.startsWith('login.db'));
const stored = files.map((name) => readFileSync(`${STATE}/${name}`, 'latin1')).join('');
assert.ok(stored.includes('receipt') && secrets.every((secret) => !stored.includes(secret)));
await browser.close();
