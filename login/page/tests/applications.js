// A page with oidc-client-ts that stays signed in, and a server that wants its code by POST, as ASP.NET Core does.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { ISSUER, PORT, browser, click, device, dta, enrol, examine, sees, type } from './stage.js';

// To the browser, this is another site than the login.
const [PIN, APP] = ['904711', `http://127.0.0.1:${PORT}`];
const library = readFileSync(
  new URL('../node_modules/oidc-client-ts/dist/browser/oidc-client-ts.min.js', import.meta.url),
);
const server = createServer(async (request, reply) => {
  const posted = Object.fromEntries(new URLSearchParams(await text(request)));
  reply.setHeader('content-type', 'text/html');
  reply.end(
    request.method === 'POST'
      ? `<main>posted ${Object.keys(posted)} ${posted.state.length}</main>`
      : `<main>at ${request.url.slice(0, 4)}</main><script>${library}</script>`,
  );
}).listen(PORT, '127.0.0.1');
dta('app', 'add', 'spa', '--public', '--refresh-tokens', '--redirect', `${APP}/in`);
dta(
  'app',
  'add',
  'pay',
  '--name',
  'Payroll',
  '--group',
  'payroll',
  '--redirect',
  `${APP}/in`,
  '--logout-redirect',
  `${APP}/out`,
);
const page = await device({ viewport: { width: 1024, height: 700 } });
await enrol(page, dta('user', 'add', 'ann', '--group', 'interns', '--full-name', 'Ann Abel'), PIN);

const manager = (method, ...given) =>
  page.evaluate(
    async ([settings, method, given]) => {
      const users = new window.oidc.UserManager(settings);
      return users[method](...given).then(
        (user) => user && { ...user },
        (error) => error.error ?? String(error),
      );
    },
    [
      {
        authority: ISSUER,
        client_id: 'spa',
        redirect_uri: `${APP}/in`,
        scope: 'openid profile',
        loadUserInfo: true,
        automaticSilentRenew: false,
        extraHeaders: { 'X-Requested-With': 'spa', 'X-Library': '1' },
      },
      method,
      given,
    ],
  );
await page.goto(APP);
manager('signinRedirect').catch(() => {});
await type(page, 'continue to spa', PIN);
await sees(page, 'at /in');
await page.waitForLoadState();
const [first, renewed] = [await manager('signinCallback'), await manager('signinSilent')];
assert.equal(renewed.profile.name, 'Ann Abel');
assert.notEqual(renewed.refresh_token, first.refresh_token);
await manager('revokeTokens', ['access_token']);
assert.equal(await manager('signinSilent'), 'invalid_grant');

/** A cross-site POST, which carries no cookies of the login. */
const send = async (path, fields) => {
  await page.goto(APP);
  await page.evaluate(
    ([action, fields]) => {
      const form = Object.assign(document.body.appendChild(document.createElement('form')), { method: 'post', action });
      for (const [name, value] of Object.entries(fields))
        form.append(Object.assign(document.createElement('input'), { name, value }));
      form.submit();
    },
    [ISSUER + path, fields],
  );
};
const state = 's'.repeat(5000);
const asking = {
  client_id: 'pay',
  response_type: 'code',
  scope: 'openid',
  redirect_uri: `${APP}/in`,
  response_mode: 'form_post',
  state,
};
await send('/authorize', asking);
await examine(page, 'denied', 'You have no access to Payroll');
await click(page, 'I am somebody else');
await click(page, 'ann');
await type(page, 'continue to Payroll', PIN);
await sees(page, 'no access to Payroll');
dta('user', 'set', 'ann', '--group', 'payroll');
await send('/authorize', asking);
await sees(page, 'posted code,state,iss 5000');
await send('/authorize', { ...asking, prompt: 'login' });
await type(page, 'continue to Payroll', PIN);
await sees(page, 'posted code,state,iss 5000');

await send('/logout', { client_id: 'pay', post_logout_redirect_uri: `${APP}/out`, state });
await click(page, 'Sign out');
await sees(page, 'at /out');
await send('/authorize', { ...asking, prompt: 'none' });
await sees(page, 'posted error,');
await browser.close();
server.close();
