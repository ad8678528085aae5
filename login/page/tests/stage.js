// Chromium and `dta`, for the stories that tests/system/logins starts in the directory of a running service.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import axe from 'axe-core';
import { chromium } from 'playwright-core';

export const { DTA, ISSUER, PORT, CHROMIUM, JS_FLAGS } = process.env;
const output = (program, ...words) => execFileSync(program, words, { encoding: 'utf8', stdio: 'pipe' }).trim();
export const dta = (...words) => output(DTA, ...words);
const args = ['--disable-gpu', ...(JS_FLAGS ? [`--js-flags=${JS_FLAGS}`] : [])];
export const launch = (...more) =>
  chromium.launch({ executablePath: output('which', CHROMIUM), args: [...args, ...more] });
export const browser = await launch();

/** Starts a server that ends with this process. */
export async function serve(port, ...words) {
  const server = spawn(DTA, words, { stdio: ['ignore', 'ignore', 'pipe'] });
  server.unref();
  // A page never names the cause of a failure, so a failed story shows the server's log.
  server.stderr.unref().pipe(process.stderr);
  process.on('exit', () => server.kill('SIGKILL'));
  const listens = () =>
    new Promise((is) =>
      connect(port, '127.0.0.1', () => is(true))
        .on('error', () => is(false))
        .end(),
    );
  while (!(await listens())) assert.equal(await setTimeout(50, server.exitCode), null);
}

/** A verifier whose clock is ahead cannot ask the D-TAs, and the time that a story skips may include midnight. */
export async function awaitTomorrowsPermits() {
  const coveredUntil = () => JSON.parse(dta('status', '--json')).covered_until;
  while (coveredUntil() <= Date.now() / 1000 + 86_400) await setTimeout(100);
}

export const PHONE = { viewport: { width: 390, height: 844 }, hasTouch: true, isMobile: true };

/** A browser profile of its own. */
export async function device(options) {
  const context = await browser.newContext({ ignoreHTTPSErrors: true, locale: 'en-GB', ...options });
  context.setDefaultTimeout(120_000);
  return context.newPage();
}

export async function sees(page, text) {
  await page
    .locator('html:not(.busy) main')
    .getByText(text)
    .first()
    .waitFor()
    .catch(async () => {
      assert.fail(`no "${text}" in: ${await page.innerText('body')}`);
    });
}

/** @param {import('playwright-core').Page} page @param {string} selector */
export async function assertInView(page, selector) {
  const { y, height } = await page.locator(selector).boundingBox();
  assert.ok(y >= 0 && y + height <= page.viewportSize().height, `${selector} is from ${y} to ${y + height}`);
}

/** Runs in the page. Describing the elements that pass, and sending them here, would take longer than the check. */
async function findingsOfAxe() {
  const options = { rules: { 'target-size': { enabled: true } }, resultTypes: ['violations'] };
  const { violations } = await window.axe.run(options);
  return violations.map(({ id, nodes }) => [id, nodes[0].html]);
}

/**
 * The view has no finding of axe in light or dark, and at 400 % zoom nothing needs scrolling sideways.
 * With `DTA_TEST_LONG`, a picture of each goes to `target/screenshots`, for a person to look at.
 */
export async function examine(page, name, text) {
  await sees(page, text);
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe.source);
  const shoot = (kind) =>
    process.env.DTA_TEST_LONG &&
    page.screenshot({
      path: fileURLToPath(new URL(`../../../target/screenshots/${name}-${kind}.png`, import.meta.url)),
      fullPage: true,
      caret: 'initial',
    });
  for (const colorScheme of ['dark', 'light']) {
    await page.emulateMedia({ colorScheme });
    assert.deepEqual(await page.evaluate(findingsOfAxe), [], name);
    await shoot(colorScheme);
  }
  const size = page.viewportSize();
  await page.setViewportSize({ width: 320, height: 256 });
  assert.ok((await page.evaluate(() => document.documentElement.scrollWidth)) <= 320, name);
  const isOutside = (all) => all.filter((one) => one.getBoundingClientRect().right > 320).map((one) => one.outerHTML);
  assert.deepEqual(await page.locator('a, button').evaluateAll(isOutside), [], name);
  await shoot('zoom');
  await page.setViewportSize(size);
}

/**
 * Keeps a picture that the manual shows. Ports, codes and dates differ in each run, so no test compares it.
 * @param {string} name @param {Buffer} png
 */
export function forTheManual(name, png) {
  const place = process.env.DTA_UPDATE_GOLDEN === undefined ? 'target/screenshots' : 'docs/images';
  const directory = new URL(`../../../${place}/`, import.meta.url);
  mkdirSync(directory, { recursive: true });
  writeFileSync(new URL(`${name}.png`, directory), png);
}

/**
 * A picture of the page's card and the site's name above it, without the empty window around them.
 * @param {import('playwright-core').Page} page
 * @param {string} [last] Selects the element below which the picture ends.
 * @returns {Promise<Buffer>}
 */
export async function pictureOf(page, last = 'main') {
  const MARGIN = 12;
  await page.mouse.move(0, 0);
  const clip = await page.evaluate(
    ([selectors, margin]) => {
      const [header, card, end] = selectors.map((one) => document.querySelector(one).getBoundingClientRect());
      const [x, y] = [card.left + window.scrollX - margin, header.top + window.scrollY - margin];
      return { x, y, width: card.width + 2 * margin, height: end.bottom - header.top + 2 * margin };
    },
    [['header', 'main', last], MARGIN],
  );
  return page.screenshot({ clip, fullPage: true, caret: 'initial' });
}

/**
 * One picture of several, from left to right, each under its numbered caption.
 * @param {[caption: string, png: Buffer][]} steps
 * @returns {Promise<Buffer>}
 */
export async function sideBySide(steps) {
  const sheet = await device({ viewport: { width: 1240, height: 200 } });
  const figures = steps.map(
    ([caption, png], at) =>
      `<div><p>${at + 1}. ${caption}</p><img width="290" src="data:image/png;base64,${png.toString('base64')}"></div>`,
  );
  await sheet.setContent(
    `<body style="display: flex; justify-content: space-evenly; margin: 0 0 8px; background: #f3f5f4;
      font: bold 16px system-ui; text-align: center">${figures.join('')}`,
  );
  return sheet.screenshot({ fullPage: true }).finally(() => sheet.context().close());
}

/** Into whatever has the focus, once the page says `text`. */
export async function type(page, text, typed) {
  await sees(page, text);
  await page.keyboard.type(`${typed}\n`);
}

export const click = (page, name) =>
  page
    .getByRole('button', { name, exact: true })
    .or(page.getByRole('link', { name, exact: true }))
    .click();

export async function enrol(page, invitation, pin) {
  await page.goto('about:blank');
  await page.goto(invitation);
  await type(page, 'choose a PIN', pin);
  await type(page, 'Repeat the PIN', pin);
  await sees(page, 'You are signed in');
}
