// Runs plans of the OpenID Foundation's suite against a login. tests/system/logins/README.md says what it needs.
import assert from 'node:assert/strict';
import { setTimeout } from 'node:timers/promises';
import { ISSUER, browser, click, device, dta, enrol } from './stage.js';

const BY_HAND = { client_registration: 'static_client' };
const PLANS = {
  basic: { ...BY_HAND, server_metadata: 'discovery' },
  config: {},
  'formpost-basic': { ...BY_HAND, server_metadata: 'discovery' },
  'rp-initiated-logout': { ...BY_HAND, response_type: 'code' },
  'backchannel-rp-initiated-logout': { ...BY_HAND, response_type: 'code' },
};
const [suite, ...chosen] = process.argv.slice(2);
assert.ok(
  URL.canParse(suite) && chosen.every((plan) => plan in PLANS),
  `usage: conformance.js SUITE [${Object.keys(PLANS).join('|')}]...`,
);
const [SUITE, USER, PIN] = [new URL(suite).origin, `conformance-${Date.now()}`, '904711'];
const page = await device();
// The suite's pages link to styles and scripts on other hosts, and work without them.
await page.route(
  ({ origin }) => origin !== SUITE && origin !== ISSUER,
  (route) => route.abort(),
);

async function api(method, path, params, data) {
  const headers = { 'content-type': typeof data === 'string' ? 'text/plain' : 'application/json' };
  const reply = await page.request.fetch(`${SUITE}/api/${path}`, { method, params, data, headers });
  assert.ok(reply.ok(), `${method} ${path}: ${reply.status()} ${await reply.text()}`);
  return reply.status() === 204 ? undefined : reply.json();
}

/** Runs in the browser, and sends the address's query as a form. */
function post(address) {
  const { origin, pathname, searchParams } = new URL(address);
  const add = (parent, tag, fields) => parent.appendChild(Object.assign(document.createElement(tag), fields));
  const form = add(document.body, 'form', { method: 'POST', action: origin + pathname });
  for (const [name, value] of searchParams) add(form, 'input', { name, value });
  form.submit();
}

/** Does what a person would do at this address, and returns a picture of each view that the login showed. */
async function visit({ url, method }) {
  await page.goto('about:blank');
  await (method === 'POST' ? page.evaluate(post, url) : page.goto(url));
  const pictures = [];
  const views = page.locator('html:not(.busy) main h1');
  const back = page.getByText('OpenID Foundation conformance suite');
  for (let next = views; ;) {
    // The suite's page has headings too, and hides some of them.
    await next.or(back).filter({ visible: true }).first().waitFor();
    if (page.url().startsWith(SUITE)) return pictures;
    const title = await views.innerText();
    pictures.push(await page.screenshot({ caret: 'initial' }));
    if (title.endsWith('your PIN')) await page.keyboard.type(`${PIN}\n`);
    else if (title === 'Sign out?') await click(page, 'Sign out');
    else return pictures;
    next = views.filter({ hasNotText: title });
  }
}

/** Gives the suite the screenshots that the module waits for. */
async function upload(id, pictures) {
  for (const { upload, src } of await api('GET', `log/${id}`)) {
    const picture = pictures.at(src === 'ExpectSuccessfulLogoutPage' ? -1 : 0);
    // A module that accepts either an error page or a redirect needs no picture after a redirect.
    if (upload && picture && (src === 'ExpectSecondLoginPage' || page.url().startsWith(ISSUER)))
      await api('POST', `log/${id}/images/${upload}`, {}, `data:image/png;base64,${picture.toString('base64')}`);
  }
}

/** Returns the suite's result for a module, or UNFINISHED. */
async function finish(id) {
  for (const end = Date.now() + 180_000; Date.now() < end; await setTimeout(250)) {
    const { status, result } = await api('GET', `info/${id}`);
    if (status === 'FINISHED') return result;
    if (status === 'INTERRUPTED') return 'FAILED';
    const [address] = (await api('GET', `runner/${id}`)).browser.urlsWithMethod;
    if (!address) continue;
    await api('POST', `runner/browser/${id}/visit`, { url: address.url });
    await upload(id, await visit(address));
  }
  return 'UNFINISHED';
}

/** Runs a plan with applications of its own, and returns the results of its modules. */
async function run(name) {
  const alias = `${USER}-${name}`;
  const at = `${SUITE}/test/a/${alias}`;
  const flags = ['--refresh-tokens', '--redirect', `${at}/callback`, '--logout-redirect', `${at}/post_logout_redirect`];
  // The modules of the other plans fail at a call that they do not expect.
  if (name.startsWith('backchannel')) flags.push('--backchannel-logout', `${at}/backchannel_logout`);
  const [client, client2] = [`${alias}-1`, `${alias}-2`].map((client_id) => {
    const { client_secret } = JSON.parse(dta('app', 'add', client_id, '--json', ...flags));
    return { client_id, client_secret };
  });
  const server = { discoveryUrl: `${ISSUER}/.well-known/openid-configuration` };
  const plan = await api(
    'POST',
    'plan',
    { planName: `oidcc-${name}-certification-test-plan`, variant: JSON.stringify(PLANS[name]) },
    { alias, server, client, client2, client_secret_post: client },
  );
  const results = [];
  for (const { testModule: test, variant } of plan.modules) {
    // The session is a cookie. The device's key is in the page's storage, and stays.
    await page.context().clearCookies();
    const { id } = await api('POST', 'runner', { test, plan: plan.id, variant: JSON.stringify(variant) });
    const result = await finish(id).catch((error) => (console.error(error), 'UNFINISHED'));
    const findings = (await api('GET', `log/${id}`)).filter((entry) => ['WARNING', 'FAILURE'].includes(entry.result));
    console.log(result.padEnd(10), name, test, id, ...new Set(findings.map(({ src }) => src)));
    results.push(result);
  }
  for (const { client_id } of [client, client2]) dta('app', 'remove', client_id);
  return results;
}

const person = ['--email', `${USER}@example.com`, '--given-name', 'Alice', '--family-name', 'Example'];
await enrol(page, dta('user', 'add', USER, '--no-mail', ...person), PIN);
const summary = [`\nsuite ${(await api('GET', 'server')).version}, ${dta('--version')}`];
for (const name of chosen.length ? chosen : Object.keys(PLANS)) {
  const results = await run(name);
  const counts = [...new Set(results)].sort().map((kind) => `${results.filter((one) => one === kind).length} ${kind}`);
  summary.push(`${name}: ${counts.join(', ')}`);
  if (!results.every((result) => ['PASSED', 'WARNING', 'REVIEW', 'SKIPPED'].includes(result))) process.exitCode = 1;
}
console.log(summary.join('\n'));
dta('user', 'remove', USER);
await browser.close();
