// Enrols in Chromium, signs in on an emulated slow link, and prints for pin_page.py what that took, in JSON.
import { X509Certificate, createHash } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';

const [executablePath, certificate, invitation, signIn, kbits, latency] = process.argv.slice(2);
const requireTool = createRequire(new URL('../../../login/page/', import.meta.url));
/** @type {typeof import('../../../login/page/node_modules/playwright-core/index.js')} */
const { chromium } = requireTool('playwright-core');

const PAD = 'html:not(.busy) [type=password]';
const SIGN_INS = 3;

// Chromium caches nothing from a server whose certificate it merely ignores.
const key = new X509Certificate(readFileSync(certificate)).publicKey.export({ type: 'spki', format: 'der' });
const args = [
  `--ignore-certificate-errors-spki-list=${createHash('sha256').update(key).digest('base64')}`,
  '--host-resolver-rules=MAP localhost 127.0.0.1, MAP * ~NOTFOUND',
  '--disable-gpu',
];
const browser = await chromium.launchPersistentContext('profile', { executablePath, args, locale: 'en-GB' });
const [page] = browser.pages();

const back = new URL(String(new URL(signIn).searchParams.get('redirect_uri')));
const application = createServer((_, reply) => reply.end('signed in')).listen(Number(back.port), '127.0.0.1');

let bytes = 0;
let requests = 0;
const network = await browser.newCDPSession(page);
await network.send('Network.enable');
network.on('Network.requestWillBeSent', () => requests++);
network.on('Network.loadingFinished', ({ encodedDataLength }) => (bytes += encodedDataLength));

// The page takes its own time, because Playwright looks for an element only now and then.
await page.addInitScript(`new MutationObserver(() => {
  if (document.querySelector('${PAD}')) self.padMs ??= performance.now();
}).observe(document, { attributes: true, childList: true, subtree: true })`);

/** What it takes until the PIN pad shows. @param {string} address */
async function visit(address) {
  await page.goto('about:blank');
  bytes = 0;
  requests = 0;
  await page.goto(address, { waitUntil: 'networkidle' });
  await page.locator(PAD).waitFor();
  return { bytes, requests, pad: Number(await page.evaluate('self.padMs')) };
}

/** @param {string} title */
async function typePin(title) {
  await page.locator('html:not(.busy) main').getByText(title).first().waitFor();
  await page.keyboard.type('904711\n');
}

const first = await visit(invitation);
await typePin('choose a PIN');
await typePin('Repeat the PIN');
await page.getByText('You are signed in as').waitFor();

const throughput = Number(kbits) * 125;
const link = { offline: false, latency: Number(latency), downloadThroughput: throughput, uploadThroughput: throughput };
await network.send('Network.emulateNetworkConditions', link);

const later = [];
while (later.length < SIGN_INS) {
  const cost = await visit(signIn);
  const arrival = once(application, 'request');
  await typePin('your PIN');
  const typed = performance.now();
  await arrival;
  later.push({ ...cost, application: performance.now() - typed });
  await page.getByText('signed in', { exact: true }).waitFor();
}

console.log(JSON.stringify({ first, later }));
await browser.close();
application.close();
