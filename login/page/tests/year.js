// One visit of a person in tests/package/year.sh, whose browser profile lasts from visit to visit.
//   year.js PROFILE ADDRESS   enrols at an invitation, or else signs in with the PIN
import { chromium } from 'playwright-core';
import { browser, enrol, sees, type } from './stage.js';

const [profile, address] = process.argv.slice(2);
const PIN = '904711';
await browser.close();
const context = await chromium.launchPersistentContext(profile, {
  executablePath: process.env.CHROMIUM,
  args: ['--disable-gpu', '--no-proxy-server', `--host-resolver-rules=MAP * ${process.env.LOGIN_ADDRESS}`],
  ignoreHTTPSErrors: true,
  locale: 'en-GB',
});
await context.clearCookies();
const page = await context.newPage();
if (address.includes('#')) {
  await enrol(page, address, PIN);
} else {
  await page.goto(address);
  await type(page, 'PIN', PIN);
  await sees(page, 'You are signed in');
}
await context.close();
