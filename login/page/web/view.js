// Words and building blocks. Everything becomes a text node, so a name is never parsed as markup.
import { Refusal, fetchChecked } from './device.js';

/**
 * @import { Local } from './device.js'
 * @typedef {Node | string | false | null | undefined} Part
 */

const root = document.documentElement;
const BUILT_IN = (root.dataset.languages ?? '').split(' ');
/** The hash of each built-in language's texts, in the same order. */
const WORD_HASHES = (root.dataset.words ?? '').split(' ');
const RIGHT_TO_LEFT = ['ar', 'fa', 'he', 'ur'];
/** How often the page looks whether a code on the screen still works, in milliseconds. */
const LOOK_EVERY = 2_000;
/** @type {Record<string, string>} */
let words = {};
/** The built-in texts that have been fetched, or are on their way, by language. @type {Map<string, Promise<Record<string, string>>>} */
const fetched = new Map();

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** The first of `wishes` that is among `languages`, or else the first language. @param {string[]} wishes @param {string[]} languages */
const firstAmong = (wishes, languages) =>
  wishes.map((wish) => wish.split('-')[0].toLowerCase()).find((one) => languages.includes(one)) ?? languages[0];

/** Fetches the built-in texts that suit these wishes, once for each language. @param {string[]} wishes */
export function fetchWords(wishes) {
  const language = firstAmong(wishes, BUILT_IN);
  let texts = fetched.get(language);
  if (!texts) {
    const hash = WORD_HASHES[BUILT_IN.indexOf(language)];
    texts = fetchChecked(`/words/${language}.json`, hash).then((reply) => reply.json());
    fetched.set(language, texts);
    // After a failure, the next caller tries again.
    texts.catch(() => fetched.delete(language));
  }
  return texts;
}

/**
 * Uses the first of these languages that has a translation, and returns all that have one.
 * @param {string[]} wishes
 * @param {Record<string, Record<string, string>>} own The operator's texts, by language.
 */
export async function speak(wishes, own) {
  const languages = [...new Set([...BUILT_IN, ...Object.keys(own)])];
  const language = firstAmong(wishes, languages);
  const base = BUILT_IN.includes(language) ? language : languages[0];
  words = { ...(await fetchWords([base])) };
  for (const texts of [own[base], own[language]]) {
    // A text that is replaced takes its plural forms with it.
    for (const key of Object.keys(texts ?? {})) delete words[`${key}.one`];
    Object.assign(words, texts);
  }
  root.lang = language;
  root.dir = RIGHT_TO_LEFT.includes(language) ? 'rtl' : 'ltr';
  return languages;
}

/** Looks up a text. With a `count`, plural forms such as KEY.one take priority. @param {string} key @param {Record<string, string | number>} [values] */
export function t(key, values = {}) {
  const text = words[`${key}.${new Intl.PluralRules(root.lang).select(Number(values.count))}`] ?? words[key];
  return text.replace(/\{(\w+)\}/g, (_, name) => String(values[name]));
}

/** @param {{ site: ?string, logo: boolean, help: ?string }} look */
export function brand({ site, logo, help }) {
  byId('site').textContent = site ?? location.host;
  if (logo) byId('logo').setAttribute('src', '/api/logo');
  const href = help?.match(/^https:\/\/\S+$/) ? help : help?.match(/^[^\s@]+@[^\s@]+$/) && `mailto:${help}`;
  byId('help').replaceChildren(...(help ? [`${t('help')} `, href ? h('a', { href }, help) : help] : []));
}

/** @param {number} seconds */
export const when = (seconds) =>
  new Date(seconds * 1000).toLocaleString(root.lang, { dateStyle: 'medium', timeStyle: 'short' });

/** Joins them with the "and" or the "or" of the page's language. @param {string[]} items @param {Intl.ListFormatType} [type] */
export const listed = (items, type) => new Intl.ListFormat(root.lang, { type }).format(items);

/** @param {unknown} error */
export function explain(error) {
  if (error instanceof Refusal && words[`error.${error.message}`]) {
    const text = t(`error.${error.message}`, { count: error.left });
    return error.message === 'wrong-pin' && error.left === 1 ? `${text} ${t('pin.last')}` : text;
  }
  console.error(error);
  return t('error.unexpected');
}

/** @template {keyof HTMLElementTagNameMap} K @param {K} tag @param {Record<string, string>} attributes @param {Part[]} parts */
export function h(tag, attributes, ...parts) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  for (const part of parts) if (part) element.append(part);
  return element;
}

/** @param {string} text */
export const p = (text) => h('p', {}, text);

const message = () => h('p', { id: 'message', role: 'alert', 'aria-live': 'assertive' });

/** Draws the current view again, if it came from `showOnce`. @type {(() => void) | null} */
export let redraw = null;

/** Shows one view, and moves the focus to its input or its heading. @param {string} title @param {Part[]} parts */
export function show(title, ...parts) {
  const heading = h('h1', { id: 'title', tabindex: '-1' }, title);
  const view = byId('view');
  view.replaceChildren(...h('div', {}, heading, ...parts).childNodes);
  if (!byId('message')) view.append(message());
  document.title = `${title} · ${byId('site').textContent}`;
  redraw = null;

  // A view opens at its heading, so that it is read from the start. Nobody should type into a field that they cannot see.
  scrollTo(0, 0);
  const input = /** @type {?HTMLElement} */ (view.querySelector('[data-first]'));
  (input && input.getBoundingClientRect().bottom <= innerHeight ? input : heading).focus({ preventScroll: true });
}

/** Shows a view with something that the verifier says only once, so that it outlasts a change of language. @param {() => void} draw */
export function showOnce(draw) {
  draw();
  redraw = () => showOnce(draw);
}

/** @type {(error: unknown) => unknown} */
let recover = (error) => Promise.reject(error);

/** Lets `handler` deal with the failures of all actions. The view shows those that it rejects. @param {typeof recover} handler */
export function onFailure(handler) {
  recover = handler;
}

/** Runs one action at a time, so that a double click uses only one try. @param {() => unknown} action */
export async function act(action) {
  if (root.classList.contains('busy')) return;
  root.classList.add('busy');
  byId('message').textContent = '';
  try {
    await action();
  } catch (error) {
    await Promise.resolve(error).then(recover).catch(complain);
  } finally {
    root.classList.remove('busy');
  }
}

/** @param {unknown} error */
function complain(error) {
  byId('message').textContent = explain(error);
  const input = /** @type {?HTMLInputElement} */ (document.querySelector('[data-first]'));
  input?.setAttribute('aria-invalid', 'true');
  input?.addEventListener('input', () => input.removeAttribute('aria-invalid'), { once: true });
  input?.focus();
  // On a small screen, the message may have pushed the button out of view.
  input?.form?.scrollIntoView({ block: 'nearest' });
  byId('message').scrollIntoView({ block: 'nearest' });
}

/** @param {string} label @param {() => unknown} action @param {'main' | 'quiet' | ''} [kind] */
export function button(label, action, kind = '') {
  const element = h('button', { type: 'button', class: kind }, label);
  // The second click of a double click may land on a button of the next view.
  element.onclick = ({ detail }) => detail > 1 || act(action);
  return element;
}

/** @param {HTMLInputElement} box @param {Part} text */
export const tick = (box, text) => h('label', { class: 'tick' }, box, text);

/**
 * While `shown` is on the screen, asks `look` from time to time. That returns the view to show instead, or nothing.
 * @param {Node} shown @param {() => Promise<(() => unknown) | false | undefined>} look
 */
export async function watch(shown, look) {
  while (shown.isConnected) {
    await new Promise((done) => setTimeout(done, LOOK_EVERY));
    const next = shown.isConnected && !document.hidden && (await look());
    // `act` yields to a running action, which may be the very one that has used the code.
    if (next && shown.isConnected) await act(next);
  }
}

/** @param {string} label @param {() => unknown} action @param {Part[]} parts */
function form(label, action, ...parts) {
  const element = h('form', { novalidate: '' }, ...parts, h('button', { class: 'main' }, label));
  element.onsubmit = (event) => {
    event.preventDefault();
    void act(action);
  };
  return element;
}

const FIRST = { 'data-first': '', 'aria-describedby': 'title message' };

/** @param {string} label @param {string} autocomplete @param {(text: string) => unknown} action */
export function textForm(label, autocomplete, action) {
  const input = h('input', { ...FIRST, autocomplete, autocapitalize: 'none', spellcheck: 'false' });
  return form(t('continue'), () => action(input.value.trim()), h('label', {}, label, input), message());
}

/** For the digits that another screen shows. @param {string} label @param {number} digits @param {(typed: string) => unknown} action */
export function digitsForm(label, digits, action) {
  const input = h('input', { ...FIRST, inputmode: 'numeric', autocomplete: 'one-time-code' });
  const mistake = new Refusal('digits-length', digits);
  limit(input, digits, mistake);
  const take = () => (isComplete(input, digits) ? action(digitsIn(input)) : Promise.reject(mistake));
  return form(t('continue'), take, h('label', {}, label, input), message());
}

/** Without the blanks and dashes by which people group digits. @param {HTMLInputElement} input */
const digitsIn = (input) => input.value.normalize('NFKC').replace(/[\s-]/g, '');

/** @param {HTMLInputElement} input @param {number} digits */
const isComplete = (input, digits) => !input.dataset.overrun && new RegExp(`^\\d{${digits}}$`).test(digitsIn(input));

/**
 * The field takes no more than `digits`, and says so. `maxlength` would cut a longer PIN silently, and the rest would
 * cost a try. So the field also remembers that it has refused something, until it is changed.
 * @param {HTMLInputElement} input @param {number} digits @param {Refusal} mistake
 */
function limit(input, digits, mistake) {
  let before = '';
  input.addEventListener('beforeinput', () => (before = input.value));
  input.addEventListener('input', () => {
    const isOver = digitsIn(input).length > digits;
    input.dataset.overrun = isOver ? 'yes' : '';
    if (!isOver) return;
    input.value = before;
    byId('message').textContent = explain(mistake);
  });
}

/**
 * One real input, so that pasting and password managers work. A PIN of the wrong length is not sent, so it costs no try.
 * @param {{ name: string, digits: number, submit: string, isNew?: boolean } & Partial<Local>} about
 * @param {(pin: string) => unknown} action
 * @param {Part[]} more
 */
export function pinForm({ name, digits, submit, isNew, isOldPin, unfinished, isLastAttempt }, action, ...more) {
  const autocomplete = isNew ? 'new-password' : 'current-password';
  const inputmode = matchMedia('(pointer: coarse)').matches ? 'none' : 'numeric';
  const input = h('input', { ...FIRST, type: 'password', inputmode, autocomplete });
  const mistake = new Refusal('pin-length', digits);
  limit(input, digits, mistake);
  const keys = [...'1234567890⌫'].map((sign) => {
    const key = h('button', { type: 'button', 'aria-label': sign === '⌫' ? t('pin.delete') : sign }, sign);
    key.onclick = () => {
      // With a keyboard's events, a tap is under the same limit.
      input.dispatchEvent(new Event('beforeinput'));
      input.value = sign === '⌫' ? input.value.slice(0, -1) : input.value + sign;
      input.dispatchEvent(new Event('input'));
    };
    return key;
  });
  const take = () => {
    const [pin, isRight] = [digitsIn(input), isComplete(input, digits)];
    input.value = input.dataset.overrun = '';
    if (!isRight) throw mistake;
    return action(pin);
  };
  const owner = h('input', { hidden: '', autocomplete: 'username', value: name });
  const pad = h('div', { class: 'pad' }, ...keys);
  const field = h('label', {}, t('pin.label', { digits }), input);
  const hints = [isOldPin ? t('pin.old') : unfinished && t('pin.new'), isLastAttempt && t('pin.last')];
  const warnings = hints.map((hint) => hint && h('p', { class: 'warn' }, hint));
  return form(submit, take, owner, ...warnings, field, message(), pad, ...more);
}

/** Leaves the page by a POST. @param {string} action @param {string} name @param {string} value */
export function post(action, name, value) {
  document.body
    .appendChild(h('form', { method: 'post', action }, h('input', { type: 'hidden', name, value })))
    .submit();
}

export function describeBrowser() {
  const find = (/** @type {Record<string, string>} */ names) =>
    Object.entries(names).find(([sign]) => navigator.userAgent.includes(sign))?.[1];
  const browser = find({
    Edg: 'Edge',
    Firefox: 'Firefox',
    FxiOS: 'Firefox',
    Chrom: 'Chrome',
    CriOS: 'Chrome',
    Safari: 'Safari',
  });
  const system = find({
    iPhone: 'iPhone',
    iPad: 'iPad',
    Android: 'Android',
    Windows: 'Windows',
    Mac: 'Mac',
    Linux: 'Linux',
  });
  return browser && system ? t('enrol.browser', { browser, system }) : t('enrol.unknown');
}

/** In two halves, to be read off. @param {string} code */
export const showCode = (code) =>
  h('p', { class: 'code', translate: 'no' }, `${code.slice(0, code.length / 2)}-${code.slice(code.length / 2)}`);

/** @param {string[]} rows `#` is a dark module. @param {string} label */
export function qrCode(rows, label) {
  const [svg, path] = ['svg', 'path'].map((tag) => document.createElementNS('http://www.w3.org/2000/svg', tag));
  const attributes = { class: 'qr', role: 'img', 'aria-label': label, viewBox: `0 0 ${rows.length} ${rows.length}` };
  for (const [name, value] of Object.entries(attributes)) svg.setAttribute(name, value);
  path.setAttribute(
    'd',
    rows.flatMap((row, y) => [...row].map((one, x) => (one === '#' ? `M${x} ${y}h1v1h-1z` : ''))).join(''),
  );
  svg.append(path);
  return svg;
}
