// An old application with a password form and form.js. It binds to the directory at LDAP, or else asks the login itself.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { ISSUER, PORT, browser, click, device, dta, enrol, sees, type } from './stage.js';

const [PIN, APP, { LDAP }] = ['904711', `http://127.0.0.1:${PORT}/login`, process.env];
const script = await (await fetch(`${ISSUER}/form.js`)).text();
const vpn = JSON.parse(dta('app', 'add', 'vpn', '--radius', '--json')).client_secret;
const redeem = async (secret, name, password) => {
  const body = new URLSearchParams({ 'User-Name': name, 'User-Password': password });
  return (
    (await fetch(`${ISSUER}/otp/radius`, { method: 'POST', headers: { authorization: `Bearer ${secret}` }, body }))
      .status === 204
  );
};
const bind = (name, password) =>
  spawnSync('ldapwhoami', ['-x', '-H', LDAP, '-D', `uid=${name},dc=example`, '-w', password]).status === 0;
const accepts = (name, password) =>
  LDAP ? bind(name, password) : redeem(readFileSync('secret', 'utf8'), name, password);

const other = (name) => (name === 'alice' ? 'alice@corp.example' : 'alice');

let posted;
const server = createServer(async (request, reply) => {
  reply.setHeader('content-type', request.url === '/form.js' ? 'text/javascript' : 'text/html');
  if (request.method === 'GET') {
    return reply.end(
      request.url === '/form.js'
        ? script
        : `<main><form method="post"><input name="user"><input type="password" name="word"><input type="submit" name="go" value="Log in"></form></main>
      <script src="form.js" data-login="${ISSUER}" data-application="wiki" defer></script>`,
    );
  }
  posted = Object.fromEntries(new URLSearchParams(await text(request)));
  const [atTheVpn, asAnother] = [
    await redeem(vpn, posted.user, posted.word),
    (await accepts('ben', posted.word)) || (await accepts(other(posted.user), posted.word)),
  ];
  reply.end(
    `<main>${posted.user} ${posted.go}: ${[atTheVpn, asAnother, await accepts(posted.user, posted.word), await accepts(posted.user, posted.word)]}</main>`,
  );
}).listen(PORT, '127.0.0.1');

const page = await device();
dta('user', 'add', 'ben');
const namesake = await device();
await enrol(namesake, dta('user', 'add', 'alice@corp.example'), PIN);
await enrol(page, dta('user', 'add', 'alice'), PIN);
await click(page, 'One-time password');
await sees(page, 'which application?');
await page.goto(`${APP}#name=ben&password=X&state=`);
await page.waitForURL(APP);
await click(page, 'Sign in with PIN');
await sees(page, 'continue to wiki');
assert.equal(posted, undefined);
await type(page, 'continue to wiki', PIN);
await sees(page, 'alice Log in: false,false,true,false');
assert.equal(page.url(), APP);
await namesake.goto(APP);
await click(namesake, 'Sign in with PIN');
await type(namesake, 'continue to wiki', PIN);
await sees(namesake, 'alice@corp.example Log in: false,false,true,false');
if (LDAP) {
  await page.goto(ISSUER);
  await click(page, 'One-time password');
  await click(page, 'wiki');
  await type(page, 'signs you in to wiki once', PIN);
  const own = ['-x', '-H', LDAP, '-D', 'uid=alice,dc=example', '-w', await page.locator('.code').innerText()];
  const input = 'dn: uid=alice,dc=example\nchangetype: modify\nreplace: userPassword\nuserPassword: for-good\n';
  assert.match(spawnSync('ldapmodify', own, { input, encoding: 'utf8' }).stderr, /Insufficient access/);
}
await page.goto(`${ISSUER}/#password=vpn&state=1`);
await sees(page, 'does not accept one-time passwords');
await browser.close();
server.close();
