// oauth2-proxy's server calls /logout itself, without the browser's cookie.
import { ISSUER, PORT, browser, device, dta, enrol, sees } from './stage.js';

const page = await device();
await enrol(page, dta('user', 'add', 'alice', '--email', 'alice@example.com', '--group', 'staff'), '904711');
await page.goto(`http://localhost:${PORT}/oauth2/start?rd=/oauth2/userinfo`);
await page.getByText('alice@example.com').waitFor();
await page.goto(`http://localhost:${PORT}/oauth2/sign_out?rd=/ping`);
await page.goto(ISSUER);
await sees(page, 'alice, your PIN');
await browser.close();
