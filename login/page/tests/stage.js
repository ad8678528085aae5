// Chromium and `dta`, for the stories that tests/system/logins starts in the directory of a running service.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { connect } from 'node:net';
import { setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import axe from 'axe-core';
import { chromium } from 'playwright-core';

export const { DTA, ISSUER, PORT, CHROMIUM } = process.env;
const output = (program, ...words) => execFileSync(program, words, { encoding: 'utf8', stdio: 'pipe' }).trim();
export const dta = (...words) => output(DTA, ...words);
export const browser = await chromium.launch({ executablePath: output('which', CHROMIUM), args: ['--disable-gpu'] });

/** Starts a server that ends with this process. */
export async function serve(port, ...words) {
  const server = spawn(DTA, words, { stdio: 'ignore' });
  server.unref();
  process.on('exit', () => server.kill('SIGKILL'));
  const listens = () =>
    new Promise((is) =>
      connect(port, '127.0.0.1', () => is(true))
        .on('error', () => is(false))
        .end(),
    );
  while (!(await listens())) assert.equal(await setTimeout(50, server.exitCode), null);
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

/** The view has no finding of axe in light or dark, and at 400 % zoom it needs no scrolling sideways. */
export async function examine(page, name, text) {
  await sees(page, text);
  await page.evaluate(axe.source);
  const shoot = (kind) =>
    page.screenshot({
      path: fileURLToPath(new URL(`../../../target/screenshots/${name}-${kind}.png`, import.meta.url)),
      fullPage: true,
      caret: 'initial',
    });
  for (const colorScheme of ['dark', 'light']) {
    await page.emulateMedia({ colorScheme });
    const { violations } = await page.evaluate(() => window.axe.run({ rules: { 'target-size': { enabled: true } } }));
    assert.deepEqual(
      violations.map(({ id, nodes }) => [id, nodes[0].html]),
      [],
      name,
    );
    await shoot(colorScheme);
  }
  const size = page.viewportSize();
  await page.setViewportSize({ width: 320, height: 256 });
  assert.ok((await page.evaluate(() => document.documentElement.scrollWidth)) <= 320, name);
  await shoot('zoom');
  await page.setViewportSize(size);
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
  await type(page, 'same PIN again', pin);
  await sees(page, 'You are signed in');
}
