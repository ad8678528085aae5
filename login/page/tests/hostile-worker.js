// A false portal plants a service worker that shows its own page. Then the honest portal is back.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { ISSUER, browser, device, sees, serve } from './stage.js';

const { port } = new URL(ISSUER);
const WORKER = `onfetch = (event) => event.respondWith(new Response('<main>false page', { headers: { 'content-type': 'text/html' } }))`;
const intruder = createServer(({ url }, reply) => {
  reply.writeHead(200, { 'content-type': url === '/' ? 'text/html' : 'text/javascript' }).end(WORKER);
}).listen(port, '127.0.0.1');
await once(intruder, 'listening');

const page = await device();
await page.goto(ISSUER);
await page.evaluate(() =>
  navigator.serviceWorker
    .register('/page.js')
    .then(() => navigator.serviceWorker.ready)
    .then(() => {}),
);
intruder.close().closeAllConnections();
await page.reload();
await sees(page, 'false page');
await page.goto('about:blank');

await serve(port, 'portal', '--config', 'etc/dta/login/portal.toml');
await page.goto(ISSUER);
await sees(page, 'Have an invitation?');
assert.equal(await page.evaluate(async () => (await navigator.serviceWorker.getRegistrations()).length), 0);
await browser.close();
