// Apache with mod_auth_openidc keeps a session of its own, until the login tells it to end it.
import { setTimeout } from 'node:timers/promises';
import { ISSUER, PORT, browser, click, device, dta, enrol, sees } from './stage.js';

const [APP, page] = [`http://localhost:${PORT}/`, await device()];
const isInside = async () =>
  (await page.request.get(`${APP}oauth2/callback?info=json`, { maxRedirects: 0 })).status() === 200;
const signOut = async () => {
  await page.goto(ISSUER);
  await click(page, 'Sign out');
  await sees(page, 'You are signed out');
};
const endings = [
  signOut,
  (name) => dta('user', 'disable', name),
  (name) => dta('user', 'remove', name),
  (name) => dta('user', 'revoke', name, '--all'),
];
for (const [number, end] of endings.entries()) {
  await enrol(page, dta('user', 'add', `user${number}`), '904711');
  await page.goto(APP);
  if (!(await isInside())) throw new Error(`not logged in: ${await page.content()}`);
  await end(`user${number}`);
  for (let waits = 0; await isInside(); waits++) {
    if (waits > 1200) throw new Error(dta('user', 'events'));
    await setTimeout(100);
  }
}
await browser.close();
