// A thief has used the login service's signing key, and the database was rolled back. Ada administers, and Hana is of the help desk.
import assert from 'node:assert/strict';
import { DESK, member, stopClock } from './desk.js';
import { browser, click, dta, sees } from './stage.js';

const ALARM = "somebody else has used the login service's signing key";
const hana = await member('hana', 'desk');
await hana.goto(DESK);
await sees(hana, ALARM);
await sees(hana, 'the database was rolled back');
assert.equal(await hana.getByRole('button', { name: 'Acknowledge' }).count(), 0);

const ada = await member('ada', 'root');
stopClock(0);
await ada.goto(DESK);
await sees(ada, 'a client share at one');
await click(ada, 'Acknowledge');
await sees(ada, 'acknowledged');
assert.doesNotMatch(await ada.innerText('main'), new RegExp(`${ALARM} .* for 1 request`));
assert.match(dta('user', 'events'), /acknowledged .*console ada/);
await browser.close();
