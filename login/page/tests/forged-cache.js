// A false portal leaves its own page and scripts in the browser's cache. Then the operator cleans up.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { ISSUER, browser, device, dta, sees, serve } from './stage.js';

const { port } = new URL(ISSUER);
const intruder = createServer(({ url }, reply) => {
  const [type, text] =
    url === '/'
      ? ['html', '<main></main><script type="module" src="/page.js"></script>']
      : ['javascript', `document.querySelector('main').append('false page')`];
  reply.writeHead(200, { 'content-type': `text/${type}`, 'cache-control': 'max-age=31536000, immutable' }).end(text);
}).listen(port, '127.0.0.1');
await once(intruder, 'listening');

const pages = [await device(), await device()];
for (const page of pages) {
  await page.goto(ISSUER);
  await page.evaluate(() =>
    Promise.all(['/page.wasm', '/words/en.json'].map(async (path) => (await fetch(path)).text())),
  );
}
intruder.close().closeAllConnections();
await serve(port, 'portal', '--config', 'etc/dta/login/portal.toml');
dta('app', 'add', 'shop', '--redirect', 'https://shop.example/');
dta('login', 'check-page', ISSUER);
dta('login', 'clean', '--from', 'now', '--to', 'now');

const ways = [
  [dta('user', 'add', 'ann'), 'ann, choose a PIN'],
  [
    `${ISSUER}/authorize?client_id=shop&redirect_uri=https://shop.example/&response_type=code&scope=openid`,
    'Have an invitation?',
  ],
];
for (const [at, page] of pages.entries()) {
  await page.goto('about:blank');
  await page.goto(ISSUER);
  await sees(page, 'false page');
  await page.goto(ways[at][0]);
  await sees(page, ways[at][1]);
  // From then on, a bookmark leads to the honest page too.
  await page.goto(ISSUER);
  await sees(page, 'Have an invitation?');
  assert.ok(!(await page.content()).includes('false page'));
}
await browser.close();
