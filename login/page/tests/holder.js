// A holder's hands, for tests/system/holder_page: `holder.js chromium|firefox|webkit PAGE`.
// Each line of the input is a list in JSON: a name in `commands`, and its arguments. Each gets one line of JSON back.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { copyFileSync, readFileSync, readdirSync, rmSync, statSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import * as browsers from './browsers.js';
import { DOWNLOADS, openBrowser, until } from './webdriver.js';

const [engine, file] = process.argv.slice(2);
const browser =
  engine === 'chromium' ? await import('./holder-chromium.js') : await openBrowser(await browsers[engine]());

/** Runs in the page. Marks the screen and its problem, so that `look` can tell the next ones from them. */
function mark(turn) {
  for (const element of document.querySelectorAll('h1, .problem')) element.dataset.left = turn;
}

/** Runs in the page. Returns what the holder reads, once there is a new screen or a new problem. */
function look(turn) {
  const isNew = (element) => element && element.dataset.left !== String(turn);
  const flat = (element) => element.innerText.replace(/\s+/g, ' ').trim();
  const heading = document.querySelector('h1[tabindex]');
  const problem = document.querySelector('form .problem');

  if (isNew(heading)) {
    const labels = Array.from(document.querySelectorAll('.field > label'), (label) => label.textContent);
    return { Ok: { title: flat(heading), text: flat(document.querySelector('main')), labels } };
  }
  const label = document.querySelector('[aria-invalid]')?.labels[0].textContent ?? null;
  return isNew(problem) ? { Err: { label, text: flat(problem) } } : null;
}

let turns = 0;

/** Does something that leads to another screen or to a problem, and waits for that. */
async function outcomeOf(act) {
  const turn = ++turns;
  await browser.run(mark, turn);
  await act();

  const outcome = await until(
    () => browser.run(look, turn),
    () => browser.run(() => `nothing follows: ${document.body.innerText}`),
  );
  await browser.inspect?.(outcome);
  return outcome;
}

async function enter(label, entry) {
  // A holder first opens the line under which a field is folded away.
  const isFolded = (text) =>
    Array.from(document.querySelectorAll('details:not([open]) label')).some((one) => one.textContent === text);
  if (await browser.run(isFolded, label)) await browser.press(`//details[.//label = "${label}"]/summary`);

  const field = `//*[@id = //label[. = "${label}"]/@for]`;
  if (entry === 'tick') await browser.press(`//label[. = "${label}"]/input`);
  else if (entry.file) await browser.pick(field, entry.file);
  else await browser.fill(field, entry.text);
}

const commands = {
  open: async (url = pathToFileURL(file).href) => (await outcomeOf(() => browser.goTo(url))).Ok,

  async openOverHttp() {
    const headers = { 'content-type': 'text/html', connection: 'close' };
    const server = createServer((_, reply) => reply.writeHead(200, headers).end(readFileSync(file))).unref();
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return commands.open(`http://127.0.0.1:${server.address().port}/`);
  },

  async submit(entries) {
    for (const [label, entry] of entries) await enter(label, entry);
    return outcomeOf(() => browser.press('//button[@class = "main"]'));
  },

  press: async (name) => (await outcomeOf(() => browser.press(`//button[. = "${name}"]`))).Ok,

  /** Presses a button that the page answers with a problem. */
  pressInVain: async (name) => (await outcomeOf(() => browser.press(`//button[. = "${name}"]`))).Err.text,

  remove: (label) => browser.press(`//div[label = "${label}"]/button`),

  /** The drivers answer a real question before a reload by themselves. */
  asksBeforeLeaving: () => browser.run(() => !dispatchEvent(new Event('beforeunload', { cancelable: true }))),

  /** The browser must save the file under the very name that the page shows. */
  async save(what, folder) {
    const nameOf = (text) => Array.from(document.links).find((link) => link.textContent === text).download;
    const name = await browser.run(nameOf, `Save ${what}`);
    await browser.press(`//a[. = "Save ${what}"]`);

    // Until a download is complete, a browser has an empty file or a second one.
    const download = join(DOWNLOADS, name);
    await until(
      () => readdirSync(DOWNLOADS).join() === name && statSync(download).size > 0,
      () => `no ${name} among the downloads: ${readdirSync(DOWNLOADS)}`,
    );
    copyFileSync(download, join(folder, name));
    rmSync(download);
    return join(folder, name);
  },

  async copy(what) {
    await browser.press(`//button[. = "Copy ${what}"]`);
    await browser.sees('Copied.');
    return browser.run(() => navigator.clipboard.readText());
  },

  picture: (name) => browser.picture?.(name),
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...words] = JSON.parse(line);
  assert.ok(name in commands, line);
  console.log(JSON.stringify((await commands[name](...words)) ?? null));
}
await browser.close();
