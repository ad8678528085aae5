// Steps of the stories in which devices are added from one another.
import { click, device, sees, type } from './stage.js';

/** @import { Page } from 'playwright-core' */

export const PIN = '904711';

/** Sets up a device with this label, and stops at whatever the page shows next. @param {Page} page @param {string} label */
export async function choosePin(page, label) {
  await type(page, 'choose a PIN', PIN);
  await sees(page, 'Repeat the PIN');
  await page.getByLabel('Name of this device').fill(label);
  await page.locator('[type=password]').focus();
  await type(page, 'Repeat the PIN', PIN);
}

/** Types the PIN, and passes the news of other devices, if there is any. @param {Page} page @param {string} asking @param {string} then */
export async function confirm(page, asking, then) {
  await page.locator('[type=password]').focus();
  await type(page, asking, PIN);
  await sees(page, new RegExp(`${then}|Since your last sign-in`));
  if (await page.getByText('Since your last sign-in').count()) await click(page, 'Continue');
  await sees(page, then);
}

/** A new browser, set up by "Add a device" on `from`, at the question whether it replaces another. @param {Page} from @param {string} label @param {object} [options] */
export async function beginAdding(from, label, options) {
  await click(from, 'Add a device');
  await confirm(from, 'confirm with your PIN', 'Scan this');
  const page = await device(options);
  await page.goto(`${new URL(from.url()).origin}/#code=${await from.innerText('.code')}`);
  await from.reload();
  await choosePin(page, label);
  await sees(page, 'replace another');
  return page;
}

/** @param {Page} from @param {string} label @param {object} [options] */
export async function addDevice(from, label, options) {
  const page = await beginAdding(from, label, options);
  await click(page, 'No, keep them all');
  await sees(page, 'You are signed in');
  return page;
}
