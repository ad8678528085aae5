// The views of the PIN page, and the navigation between them. The URL's fragment selects what the page does.
import { Refusal, call, enrol, fallBack, forget, locals, logIn, prepare } from './device.js';
import { isGuessable } from './guessable.js';
import { brand, button, byId, explain, h, p, pinForm, post, qrCode, show, speak, t, textForm, when } from './view.js';

/**
 * @import { Accepted, Device, Invited, Local, Purpose } from './device.js'
 * @typedef {{ name: string, device: string, devices: Device[] }} Account
 * @typedef {{ application: string, name: ?string, hint: ?string, languages: ?string, posts: boolean, refuses: boolean }} Asked
 * @typedef {{ site: ?string, logo: boolean, help: ?string, words?: Record<string, Record<string, string>> }} Look
 * @typedef {Look & { asked: ?Asked, account: ?Account, dtas: string[], mail: boolean, radius: boolean, verify_at: ?string }} Context
 */

/** Refusals after which another PIN does not help. */
const FINAL = ['locked', 'revoked', 'removed', 'disabled'];
/** How long a code for another device works, and how often the page looks whether it was used. In milliseconds. */
const [CODE_LIFE, LOOK_EVERY] = [300_000, 2_000];
/** @type {Context} */
let context;
let chosenLanguage = '';

const wish = () => new URLSearchParams(location.hash.slice(1));
const signingIn = () => ({ to: 'sign-in', request: wish().get('request') });
const application = () => context.asked?.name ?? context.asked?.application ?? '';
/** @param {unknown} error @param {string[]} codes */
const is = (error, ...codes) => error instanceof Refusal && codes.includes(error.message);
/** @param {() => unknown} view */
const back = (view) => button(t('back'), view, 'quiet');

async function refresh() {
  context = await call('context', { request: wish().get('request') });
}

async function start() {
  const code = document.documentElement.dataset.error;
  const failure = code ? new Refusal(code) : await refresh().catch((error) => error);
  // A refusal is shown with the site's look and texts too, if the verifier answers.
  if (failure) context = await call('context', {}).catch(() => ({}));
  const wishes = [chosenLanguage, ...(context.asked?.languages?.split(' ') ?? []), ...navigator.languages];
  offerLanguages(await speak(wishes, context.words ?? {}));
  brand(context);
  try {
    if (failure) throw failure;
    await Promise.all([prepare(), firstView()]);
  } catch (error) {
    show(t('problem.title'), p(explain(error)), button(t('problem.again'), () => location.reload()), button(t('problem.home'), () => location.assign(new URL('.', import.meta.url)), 'quiet'));
  }
}

function firstView() {
  const [code, logout] = [wish().get('code'), wish().get('logout')];
  if (code) return invitation(code).catch((error) => (is(error, 'unknown-code', 'used-code') ? spentInvitation(error) : Promise.reject(error)));
  if (logout) return show(t('out.ask'), p(t('out.why')), button(t('out.do'), () => signOut(logout), 'main'), button(t('out.stay'), home));
  if (wish().has('signed-out') && !context.account) return signedOut();
  if (context.asked?.refuses) return notAllowed();
  return context.account && !context.asked ? account(context.account) : welcome();
}

async function home() {
  history.replaceState(null, '', location.pathname);
  await refresh();
  await firstView();
}

/** @param {string[]} languages */
function offerLanguages(languages) {
  const offers = languages.filter((language) => language !== document.documentElement.lang).map((language) => {
    const choose = () => {
      chosenLanguage = language;
      return start();
    };
    const name = new Intl.DisplayNames(language, { type: 'language' }).of(language) ?? language;
    return Object.assign(button(name, choose, 'quiet'), { lang: language });
  });
  byId('languages').replaceChildren(...offers);
}

// --- Signing in

async function welcome() {
  const all = await locals();
  const hint = context.asked?.hint?.toLowerCase();
  const meant = all.find((local) => [local.user, local.name.toLowerCase()].some((known) => known === hint));
  if (meant || all.length === 1) return signIn(meant ?? all[0]);
  return all.length ? chooseUser() : askForCode();
}

async function chooseUser() {
  const people = (await locals()).map((local) => button(local.name, () => signIn(local)));
  show(t('who.title'), ...people, button(t('who.new'), askForCode, 'quiet'));
}

/** @param {Local} local @returns {Promise<void>} */
async function signIn(local) {
  const refusal = await call('permit', local.device).catch((error) => error);
  const previous = is(refusal, 'removed') && (await fallBack(local));
  if (previous) return signIn(previous);
  if (is(refusal, ...FINAL)) return deviceIsOut(local, refusal);
  show(
    t('pin.title', { name: local.name }),
    p(context.asked ? t('pin.for', { application: application() }) : t('pin.here')),
    pinFor(local, t('pin.submit'), signingIn, goOn),
    button(t('pin.other'), chooseUser, 'quiet'),
    button(t('pin.forgot'), () => askForCode(t('forgot.title'), t('forgot.how')), 'quiet'),
  );
}

function notAllowed() {
  show(
    t('denied.title', { application: application() }),
    p(t('denied.why', { name: context.account?.name ?? '' })),
    button(t('pin.other'), chooseUser),
    button(t('account.title'), home, 'quiet'),
  );
}

/** @param {Local} local @param {string} submit @param {() => Purpose} purpose @param {(accepted: Accepted) => unknown} then */
function pinFor(local, submit, purpose, then) {
  return pinForm({ ...local, submit }, (pin) =>
    logIn(local, pin, purpose()).then(
      (accepted) => news(accepted, () => then(accepted)),
      (error) => (is(error, ...FINAL) ? deviceIsOut(local, error) : Promise.reject(error)),
    ),
  );
}

/** @param {Local} local @param {unknown} refusal */
function deviceIsOut(local, refusal) {
  show(
    t('gone.title', { name: local.name }),
    p(explain(refusal)),
    button(t('gone.again'), askForCode, 'main'),
    button(t('pin.other'), chooseUser, 'quiet'),
    button(t('gone.forget'), () => forget(local).then(welcome), 'quiet'),
  );
}

/** Shows what happened since the last login, if anything. @param {Accepted} accepted @param {() => unknown} then */
function news({ wrong, new_devices }, then) {
  const lines = new_devices.map(({ label, enrolled_at }) => t('news.device', { label, time: when(enrolled_at) }));
  if (wrong) lines.unshift(t('news.wrong', { count: wrong }));
  if (!lines.length) return then();
  return show(t('news.title'), ...lines.map(p), button(t('continue'), then, 'main'), button(t('news.not-me'), home, 'quiet'));
}

/** An application's code lasts a minute, so request it only after the user has read everything. @param {Accepted} accepted */
async function goOn(accepted) {
  const { onward } = accepted;
  if (onward && context.asked?.posts) {
    await refresh();
    if (!context.asked.refuses) return post('/authorize?onward', 'onward', onward);
  }
  try {
    const { redirect } = onward ? await call('onward', { onward }) : accepted;
    return redirect ? location.replace(redirect) : await home();
  } catch (error) {
    if (!is(error, 'not-allowed')) throw error;
    return refresh().then(notAllowed);
  }
}

// --- Enrolling

async function askForCode(title = t('code.title'), how = t('code.how')) {
  const { verify_at, mail } = context;
  show(
    title,
    p(how),
    textForm(t('code.label'), 'one-time-code', (typed) => invitation(typed.replace(/.*code=/, ''))),
    verify_at && button(t('code.verify'), () => location.assign(verify_at), 'quiet'),
    mail && button(t('code.mail'), askForMail, 'quiet'),
    (await locals()).length > 0 && back(welcome),
  );
}

function askForMail() {
  const send = async (/** @type {string} */ name) => {
    await call('mail', { name, language: document.documentElement.lang });
    show(t('ask.sent'), p(t('ask.maybe')), back(askForCode));
  };
  show(t('ask.title'), textForm(t('ask.label'), 'username', send), back(askForCode));
}

/** An invitation's link that was opened again, or too late. @param {unknown} refusal */
async function spentInvitation(refusal) {
  const isSetUp = (await locals()).length > 0;
  show(
    is(refusal, 'used-code') ? t('spent.used') : t('spent.title'),
    p(explain(refusal)),
    isSetUp && p(t('spent.here')),
    button(isSetUp ? t('pin.submit') : t('continue'), home, 'main'),
  );
}

/** @param {string} code */
async function invitation(code) {
  /** @type {Invited} */
  const invited = await call('invitation', { code });
  const label = h('input', { value: invited.label ?? describeBrowser(), maxlength: '64', autocomplete: 'off' });
  const willAsk = navigator.userAgent.includes('Firefox') && !(await navigator.storage?.persisted?.());
  const finish = async (/** @type {string} */ pin) => {
    const local = await enrol(code, invited, label.value.trim() || describeBrowser(), pin);
    await enrolled(local, pin, await logIn(local, pin, signingIn()));
  };
  choosePin(t('enrol.title', { name: invited.name }), invited, t('enrol.submit'), finish, h('label', {}, t('enrol.label'), label), willAsk && p(t('enrol.storage')));
}

/** Asks for a new PIN twice. @param {string} title @param {Invited} invited @param {string} submit @param {(pin: string) => unknown} finish @param {(Node | false)[]} more */
function choosePin(title, { name, pin_digits }, submit, finish, ...more) {
  const about = { name, digits: pin_digits, isNew: true };
  const choose = () => show(title, p(t('enrol.why')), pinForm({ ...about, submit: t('continue') }, repeat));
  const repeat = (/** @type {string} */ first) => {
    if (isGuessable(first)) throw new Refusal('pin-guessable');
    const compare = (/** @type {string} */ pin) => {
      if (pin === first) return finish(pin);
      choose();
      throw new Refusal('pins-differ');
    };
    show(t('enrol.repeat'), pinForm({ ...about, submit }, compare, ...more));
  };
  choose();
}

/** Asks which device the new one replaces. @param {Local} local @param {string} pin @param {Accepted} accepted */
async function enrolled(local, pin, accepted) {
  if (wish().has('code')) history.replaceState(null, '', location.pathname);
  await refresh();
  const others = context.account?.devices.filter((device) => device.identity !== local.identity) ?? [];
  if (!others.length) return goOn(accepted);
  const lost = h('input', { type: 'checkbox' });
  const replace = (/** @type {Device} */ old) => async () => {
    await logIn(local, pin, { to: 'remove', devices: [old.identity], lost: lost.checked });
    await goOn(accepted);
  };
  show(
    t('replace.title'),
    button(t('replace.none'), () => goOn(accepted), 'main'),
    tick(lost, t('replace.lost')),
    h('ul', {}, ...others.map((old) => deviceRow(old, t('replace.do'), replace(old)))),
  );
}

function describeBrowser() {
  const find = (/** @type {Record<string, string>} */ names) =>
    Object.entries(names).find(([sign]) => navigator.userAgent.includes(sign))?.[1];
  const browser = find({ Edg: 'Edge', Firefox: 'Firefox', FxiOS: 'Firefox', Chrom: 'Chrome', CriOS: 'Chrome', Safari: 'Safari' });
  const system = find({ iPhone: 'iPhone', iPad: 'iPad', Android: 'Android', Windows: 'Windows', Mac: 'Mac', Linux: 'Linux' });
  return browser && system ? t('enrol.browser', { browser, system }) : t('enrol.unknown');
}

// --- The account

/** @param {Account} mine */
async function account(mine) {
  const local = (await locals()).find((one) => one.identity === mine.device);
  // The browser has cleared its storage but kept its cookie.
  if (!local) return signOut(null);
  show(
    t('account.title'),
    p(t('account.who', { name: mine.name })),
    h('ul', {}, ...mine.devices.map((device) => deviceRow(device, t('remove.do'), () => remove(local, device, mine.devices)))),
    button(t('add.title'), () => codeFor(local, 'add-device', t('add.title'), t('add.how', { site: location.host })), 'main'),
    button(t('change.title'), () => changePin(local, mine)),
    context.radius && button(t('otp.title'), () => codeFor(local, 'get-password', t('otp.title'), t('otp.how'))),
    button(t('out.do'), () => signOut(null)),
    h('small', {}, t('account.dtas', { dtas: context.dtas.join(', ') })),
  );
}

/** @param {Device} device @param {string} verb @param {() => unknown} action */
function deviceRow({ identity, label, state, last_login }, verb, action) {
  const used = identity === context.account?.device ? t('account.this') : t('account.used', { time: when(last_login) });
  const about = h('div', {}, h('strong', {}, label), h('small', {}, state === 'locked' ? t('account.locked') : used));
  const offer = button(verb, action, 'quiet');
  offer.setAttribute('aria-label', `${verb}: ${label}`);
  return h('li', {}, about, offer);
}

/** @param {HTMLInputElement} box @param {string} text */
const tick = (box, text) => h('label', { class: 'tick' }, box, text);

/** @param {Local} local @param {Device} device @param {Device[]} all */
function remove(local, device, all) {
  const family = new Set([device]);
  for (const parent of family) for (const one of all) if (one.descends_from === parent.identity) family.add(one);
  const added = [...family].slice(1).filter((one) => one.identity !== local.identity);
  const [lost, ...boxes] = [device, ...added].map(() => h('input', { type: 'checkbox' }));
  const chosen = () => [device, ...added.filter((_, at) => boxes[at].checked)].map((one) => one.identity);
  const done = () => (device.identity === local.identity ? forget(local).then(home) : home());
  show(
    t('remove.title', { label: device.label }),
    p(all.length === 1 ? t('remove.last') : t('remove.why')),
    tick(lost, t('remove.lost')),
    ...added.map(({ label }, at) => tick(boxes[at], t('remove.added', { label }))),
    pinFor(local, t('remove.do'), () => ({ to: 'remove', devices: chosen(), lost: lost.checked }), done),
    back(home),
  );
  lost.focus();
}

/** The new PIN belongs to a new device, which ends this one. So a copy of the old token is worth nothing. @param {Local} local @param {Account} mine */
function changePin(local, mine) {
  const label = mine.devices.find((device) => device.identity === local.identity)?.label ?? describeBrowser();
  const choose = async (/** @type {Accepted} */ { code }) => {
    const invited = await call('invitation', { code });
    const finish = async (/** @type {string} */ pin) => {
      const next = await enrol(code, invited, label, pin).catch((error) => Promise.reject(is(error, 'unknown-code') ? new Refusal('change-late') : error));
      await logIn(next, pin, { to: 'sign-in' });
      show(t('change.done'), p(t('change.after')), button(t('done'), home, 'main'));
    };
    choosePin(t('change.choose'), invited, t('change.title'), finish);
  };
  show(t('change.title'), p(t('change.first')), pinFor(local, t('continue'), () => ({ to: 'add-device' }), choose), back(home));
}

/** @param {Local} local @param {string} to @param {string} title @param {string} how */
function codeFor(local, to, title, how) {
  const showCode = async (/** @type {Accepted} */ { code, qr }) => {
    const shown = h('p', { class: 'code', translate: 'no' }, `${code.slice(0, 5)}-${code.slice(5)}`);
    await refresh();
    show(title, p(how), qr && qrCode(qr), shown, button(t('done'), home, 'main'));
    if (qr) void watchCode(shown);
  };
  show(title, p(t('pin.first')), pinFor(local, t('continue'), () => ({ to }), showCode), back(home));
}

/** While the code for another device is shown, says when it has been used or has expired. @param {Node} shown */
async function watchCode(shown) {
  const [known, end] = [context.account?.devices.map(({ identity }) => identity), Date.now() + CODE_LIFE];
  while (shown.isConnected) {
    await new Promise((done) => setTimeout(done, LOOK_EVERY));
    /** @type {?Context} */
    const now = await call('context', {}).catch(() => null);
    const added = now?.account?.devices.find(({ identity }) => !known?.includes(identity));
    if (shown.isConnected && (added || Date.now() > end)) {
      show(added ? t('add.used', { label: added.label }) : t('add.expired'), added && p(t('add.check')), button(t('done'), home, 'main'));
    }
  }
}

/** @param {?string} logout */
async function signOut(logout) {
  const { redirect } = await call('sign-out', { logout });
  return redirect ? location.replace(redirect) : signedOut();
}

function signedOut() {
  show(t('out.done'), p(t('out.others')), button(t('pin.submit'), home, 'main'));
}

byId('site').textContent = location.host;
addEventListener('hashchange', start);
void start();
