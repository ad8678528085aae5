// The views of the PIN page, and the navigation between them. The URL's fragment selects what the page does.
import {
  Refusal,
  amend,
  call,
  callAs,
  dropPrefetchedPermit,
  enrol,
  fallBack,
  fetchPermit,
  findLocal,
  forget,
  hasEnded,
  hasLostKeys,
  hasOutdatedName,
  locals,
  logIn,
  needsRenewal,
  newLock,
  offeredLocals,
  prefetchPermit,
  prepare,
  previousOf,
  sign,
  succeed,
} from './device.js';
import { deviceRow, removalChoices } from './device-list.js';
import { isGuessable } from './guessable.js';
import { askApproval, recallApproval, showDigits, showSignedIn, usePhone } from './phone.js';
import { showSessions } from './sessions.js';
import {
  act,
  brand,
  button,
  byId,
  describeBrowser,
  explain,
  fetchWords,
  h,
  listed,
  onFailure,
  p,
  pinForm,
  post,
  qrCode,
  redraw,
  show,
  showCode,
  showOnce,
  speak,
  t,
  textForm,
  tick,
  watch,
  when,
} from './view.js';
import { mayVerifyPeople } from './wrapping.js';

/**
 * @import { Accepted, Device, Invited, Local, Purpose, WayBack } from './device.js'
 * @import { Screen } from './phone.js'
 * @import { Account } from './device-list.js'
 * @typedef {{ application: string, name: ?string, hint: ?string, languages: ?string, posts: boolean, refuses: boolean, phone: boolean, signing: ?Signing, onward?: ?string }} Asked
 * @typedef {{ authorization_details: { text: string, sha256?: string }[] }} Signing
 * @typedef {{ id: string, name: ?string, form: boolean }} Taker An application that takes one-time passwords.
 * @typedef {{ site: ?string, logo: boolean, help: ?string, words?: Record<string, Record<string, string>> }} Look
 * @typedef {Look & { asked: ?Asked, account: ?Account, dtas: string[], mail: boolean, verify_at: ?string } & Features} Context
 * @typedef {{ passwords?: Taker[], phone?: boolean, moving?: boolean, third_factor?: boolean, mail_recovery?: boolean }} Features
 *
 * @typedef {object} Task What the PIN is asked for.
 * @property {(Node | false)[]} why
 * @property {string} submit
 * @property {(local: Local) => Purpose | Promise<Purpose>} purpose
 * @property {(accepted: Accepted) => unknown} then
 * @property {(Node | false | undefined)[]} more
 * @property {{ name: string, api?: string, wanted: Purpose }} [at] The application and its API, if their groups can refuse the task.
 * @property {(error: Error) => Promise<void>} [recover] Shows the result if the task was done despite `error`, and rejects otherwise.
 */

/** Refusals after which another PIN does not help. */
const FINAL = ['locked', 'revoked', 'removed', 'disabled'];
/** Refusals of a task that a right PIN would get too. */
const IN_VAIN = ['not-allowed', 'other-user', 'unknown-phone-code', 'stale-request', 'no-passwords'];
/** Failures that leave open whether a request has had its effect, or that may pass. */
const PASSING = ['offline', 'no-answer', 'no-verdict', 'unavailable', 'no-permit', 'expired', 'too-many'];
/** How long a password or a code for another device works, in milliseconds. */
const CODE_LIFE = 300_000;
const LANGUAGE_KEY = 'dta-language';
/** @type {Context} */
let context;
let chosenLanguage = withStorage((storage) => storage.getItem(LANGUAGE_KEY)) ?? '';
/** Whether a view of the account has added an entry to the browser's history. */
let isBelowAccount = false;
/** @type {?Screen} */
let approving = null;
/** The heading of the last view that only waits for a sign-in, so that nothing is lost if it goes. @type {?Node} */
let waiting = null;

const wish = () => new URLSearchParams(location.hash.slice(1));
const signingIn = () => ({ to: 'sign-in', request: context.asked?.signing ? null : wish().get('request') });
const isForSomethingElse = () => Boolean(approving || context.asked?.signing || wish().has('password'));
const application = () => context.asked?.name ?? context.asked?.application ?? '';
/** @param {unknown} error @param {string[]} codes */
const is = (error, ...codes) => error instanceof Refusal && codes.includes(error.message);
/** @param {() => unknown} view */
const back = (view) => button(t('back'), view, 'quiet');

/** A browser that blocks storage throws, and must still get the page that says so. @template T @param {(storage: Storage) => T} use */
function withStorage(use) {
  try {
    return use(localStorage);
  } catch {
    return undefined;
  }
}

async function refresh() {
  context = await call('context', { request: wish().get('request') });
}

async function start() {
  // The words come beside the context, which seldom asks for another language.
  void fetchWords([chosenLanguage, ...navigator.languages]);
  const code = document.documentElement.dataset.error;
  // A form's `onward` has expired, but its request may still lead somewhere.
  if (code === 'stale-request' && wish().has('request'))
    return location.replace(new URL(`.${location.hash}`, import.meta.url));

  // The library and a sign-in's permit come beside the context too, which saves a slow link a round trip.
  const library = prepare();
  library.catch(() => {});
  if (!code && wish().has('request')) void prefetchPermit();

  const failure = code ? new Refusal(code) : await refresh().catch((error) => error);
  // A refusal is shown with the site's look and texts too, if the verifier answers.
  if (failure) {
    const look = is(failure, 'no-answer') ? Promise.reject(failure) : call('context', {});
    context = await look.catch(() => ({}));
  }
  await applyLanguage();
  try {
    if (failure) throw failure;
    await Promise.all([library, firstView()]);
  } catch (error) {
    if (error instanceof Refusal && error.back) return expired(error.back);
    show(
      t('problem.title'),
      p(explain(error)),
      button(t('problem.again'), () => location.reload()),
      button(t('problem.home'), () => location.assign(new URL('.', import.meta.url)), 'quiet'),
    );
  } finally {
    dropPrefetchedPermit();
  }
}

/** The person takes this step, because a browser that blocks cookies would go round in circles. @param {WayBack} way */
function expired({ application, address, lacks_cookie }) {
  show(
    t('stale.title'),
    p(t('stale.how', { application })),
    lacks_cookie && p(t('stale.cookies')),
    button(t('stale.back', { application }), () => location.replace(address), 'main'),
  );
}

/** Shows a view that `askAgain` may replace. @type {typeof show} */
function showWaiting(title, ...parts) {
  show(title, ...parts);
  waiting = byId('title');
}

/** While this tab waited, the person may have signed in at another, or the request may have expired. */
async function askAgain() {
  const view = waiting;
  if (document.hidden || !view?.isConnected) return;

  const standing = (/** @type {Context} */ { asked, account }) =>
    asked ? asked.refuses : !isForSomethingElse() && account?.device;
  const hasChanged = await call('context', { request: wish().get('request') }).then(
    (now) => Boolean(now.asked?.onward) || standing(now) !== standing(context),
    (error) => is(error, 'stale-request'),
  );
  if (hasChanged && waiting === view && view.isConnected) await act(start);
}

function firstView() {
  const [code, logout, screen] = ['code', 'logout', 'approve'].map((name) => wish().get(name));
  approving = null;
  if (screen) return approve(screen);
  if (wish().has('approve')) return askForScreen();
  if (code)
    return invitation(code).catch((error) =>
      is(error, 'unknown-code', 'used-code') ? spentInvitation(error) : Promise.reject(error),
    );
  if (logout)
    return show(
      t('out.ask'),
      p(t('out.why')),
      button(t('out.do'), () => signOut(logout), 'main'),
      button(t('out.stay'), home),
    );
  if (wish().has('signed-out') && !context.account)
    return wish().get('signed-out') === 'nobody' ? nobodyHere() : signedOut();
  if (wish().has('password') && !taker()?.form) throw new Refusal('no-passwords');
  if (isForSomethingElse()) return welcome();
  if (context.asked?.refuses) return notAllowed();
  if (context.asked?.onward) return goOn({ onward: context.asked.onward });
  return context.account && !context.asked ? account(context.account) : welcome();
}

async function home() {
  history.replaceState(null, '', location.pathname);
  await refresh();
  await firstView();
}

/** Uses the best language for this person, and offers the others. */
async function applyLanguage() {
  const wishes = [chosenLanguage, ...(context.asked?.languages?.split(' ') ?? []), ...navigator.languages];
  const languages = await speak(wishes, context.words ?? {});
  brand(context);

  const offers = languages
    .filter((language) => language !== document.documentElement.lang)
    .map((language) => {
      const choose = () => {
        chosenLanguage = language;
        withStorage((storage) => storage.setItem(LANGUAGE_KEY, language));
        return redraw ? applyLanguage().then(() => redraw?.()) : start();
      };
      const name = new Intl.DisplayNames(language, { type: 'language' }).of(language) ?? language;
      return Object.assign(button(name, choose, 'quiet'), { lang: language });
    });
  byId('languages').replaceChildren(...offers);
}

// --- Signing in

async function welcome() {
  const all = await offeredLocals();
  const hint = context.asked?.hint?.toLowerCase();
  const meant = all.find(
    (local) => local.user === hint || (local.name.toLowerCase() === hint && !hasOutdatedName(local, all)),
  );
  if (meant || all.length === 1) return signIn(meant ?? all[0]);
  if (all.length) return chooseUser();
  return (await hasLostKeys()) ? setUpAgain(t('lost.title'), t('lost.how')) : askForCode();
}

async function chooseUser() {
  const all = await offeredLocals();
  const people = all.map((local) =>
    button(hasOutdatedName(local, all) ? t('who.earlier', { name: local.name }) : local.name, () => signIn(local)),
  );
  showWaiting(t('who.title'), sentBy(), ...people, phoneOffer(), button(t('who.new'), askForCode, 'quiet'));
}

/** @param {Local} local @returns {Promise<void>} */
async function signIn(local) {
  let refusal = await fetchPermit(local).catch((error) => error);
  const previous = is(refusal, 'removed') ? await fallBack(local) : previousOf(local);
  if (previous && is(refusal, 'removed')) return signIn(previous);

  // A change of PIN takes effect when it ends the old device. Both stay stored, since its request may still arrive.
  if (local.unfinished === 'change' && previous && !(refusal instanceof Refusal)) {
    const earlier = await fetchPermit(previous).catch((error) => error);
    if (!(earlier instanceof Refusal)) return signIn(previous);
    if (!is(earlier, ...FINAL)) refusal = earlier;
  }

  if (is(refusal, ...FINAL)) return deviceIsOut(local, refusal);
  if (refusal instanceof Refusal)
    return noPinNow(refusal, () => signIn(local), phoneOffer('quiet'), button(t('pin.other'), chooseUser, 'quiet'));

  const {
    why,
    submit,
    purpose,
    then,
    more,
    at,
    recover = (/** @type {Error} */ error) => Promise.reject(error),
  } = task();
  const refused = at && (await refusalOf(local, at.wanted));
  if (refused) return recover(refused).catch((error) => turnAway(local, at, error));
  const attempt = (/** @type {string} */ pin) =>
    afterMoving(local, pin, (device, itsPin) => tryPin(device, itsPin, purpose, then)).catch(recover);
  showWaiting(
    t('pin.title', { name: local.name }),
    ...why,
    pinForm({ ...local, submit }, attempt),
    ...more,
    button(t('pin.other'), chooseUser, 'quiet'),
    button(t('pin.forgot'), () => setUpAgain(t('forgot.title'), t('forgot.how')), 'quiet'),
  );
}

/** Without today's permit, no PIN can work. @param {unknown} refusal @param {() => unknown} again @param {Task['more']} more */
function noPinNow(refusal, again, ...more) {
  showWaiting(t('outage.title'), p(explain(refusal)), button(t('problem.again'), again, 'main'), ...more);
}

/** An action of the account that opens a view with a PIN. @param {Local} local @param {() => unknown} view @returns {() => unknown} */
const withPermit = (local, view) => () =>
  fetchPermit(local).then(view, (refusal) =>
    is(refusal, ...FINAL) ? deviceIsOut(local, refusal) : noPinNow(refusal, withPermit(local, view), back(home)),
  );

/** Asks before the PIN, so that nobody types it in vain. @param {Local} local @param {Purpose} wanted */
const refusalOf = ({ device }, wanted) =>
  call('admission', { device, wanted }).then(
    () => null,
    (error) => is(error, ...IN_VAIN) && error,
  );

/** @param {Local} local @param {{ name: string, api?: string }} at @param {unknown} refusal */
function turnAway(local, { name, api }, refusal) {
  if (!is(refusal, 'not-allowed'))
    return show(
      t('problem.title'),
      p(explain(refusal)),
      is(refusal, 'other-user') && button(t('pin.other'), chooseUser),
      button(t('problem.home'), home, 'quiet'),
    );
  if (!api) return notAllowed(name, t('denied.who', { name: local.name }));
  const both = listed([name, api], 'disjunction');
  return notAllowed(both, t('denied.api', { name: local.name, application: name, api }));
}

const taker = () => context.passwords?.find(({ id }) => id === wish().get('password'));

/** The name of the application that has sent the person here, if one has. */
const destination = () => taker()?.name ?? taker()?.id ?? application();

const sentBy = () => !!destination() && p(t('pin.for', { application: destination() }));

/** @returns {Task} */
function task() {
  const [request, signing, form] = [wish().get('request'), context.asked?.signing, taker()];
  if (approving) {
    const { code, application, needs, isTerminal } = approving;
    const then = (/** @type {Accepted} */ accepted) =>
      isTerminal ? showSignedIn(application, home) : showDigits(accepted.code, home);
    const wanted = { to: 'approve', code };
    return {
      why: [p(isTerminal ? t('terminal.pin', { application }) : t('approve.pin', { application }))],
      submit: t('continue'),
      purpose: () => wanted,
      then,
      more: [],
      at: { name: application, api: needs, wanted },
      recover: (error) => recallApproval(code, error, home),
    };
  }
  if (signing) {
    const [{ text, sha256 }] = signing.authorization_details;
    return {
      why: [
        p(t('sign.why', { application: application() })),
        h('p', { class: 'text', dir: 'auto', translate: 'no' }, text),
        !!sha256 && h('small', {}, t('sign.document', { sha256 })),
      ],
      submit: t('sign.do'),
      purpose: async (local) => ({ to: 'sign', request, signature: await sign(local, signing) }),
      then: goOn,
      more: [button(t('sign.refuse'), () => call('refuse', { request }).then(goOn))],
      at: { name: application(), wanted: { to: 'sign', request } },
    };
  }
  const name = destination();
  const wanted = form && { to: 'get-password', application: form.id, state: wish().get('state') ?? '' };
  return {
    why: [p(name ? t('pin.for', { application: name }) : t('pin.here'))],
    submit: t('pin.submit'),
    purpose: wanted ? () => wanted : signingIn,
    at: wanted && { name, wanted },
    then: goOn,
    more: [name ? phoneOffer('quiet') : screenOffer('quiet')],
  };
}

/** @param {'quiet' | ''} [kind] */
const phoneOffer = (kind) =>
  context.asked?.phone && button(t('phone.use'), () => usePhone(wish().get('request'), goOn, welcome), kind);

/** @param {'quiet' | ''} [kind] */
const screenOffer = (kind) => context.phone && button(t('approve.other'), askForScreen, kind);

function askForScreen() {
  show(
    t('approve.other'),
    textForm(t('approve.code'), 'off', (typed) => approve(typed.replace(/.*approve=/, ''))),
    back(home),
  );
}

/** @param {string} code */
function approve(code) {
  const agree = (/** @type {Screen} */ screen) => {
    approving = screen;
    return welcome();
  };
  return askApproval(code, agree, home).catch((error) => recallApproval(code, error, home));
}

/**
 * A device under the previous master key first enrols its successor, and so does one that needs a new signing key. While a D-TA is away, it stays as it is.
 * @param {Local} local @param {string} pin @param {(device: Local, pin: string) => unknown} then
 */
async function afterMoving(local, pin, then) {
  const { moves, new_pin, no_shares } = context.moving
    ? await call('key', local.device).catch((error) => (is(error, ...FINAL) ? {} : Promise.reject(error)))
    : {};
  if (no_shares || (!moves && !needsRenewal(local))) return then(local, pin);
  const move = async (/** @type {string} */ code, /** @type {string} */ chosen) => {
    const next = await succeed(local, code, '', chosen, chosen !== pin).catch(() => null);
    if (
      next &&
      (await fetchPermit(next).then(
        () => true,
        () => false,
      ))
    ) {
      // Whatever fails from here on, the next attempt is the successor's.
      return Promise.resolve(then(next, chosen)).catch((error) => signIn(next).then(() => Promise.reject(error)));
    }
    if (next) await fallBack(next);
    return chosen === pin
      ? then(local, pin)
      : show(
          t('move.later'),
          p(t('move.kept')),
          button(t('continue'), () => then(local, pin), 'main'),
        );
  };
  const begin = (/** @type {Accepted} */ { code }) => {
    if (!new_pin) return move(code, pin);
    return choosePin(
      {
        title: t('change.choose'),
        why: t('move.why'),
        submit: t('change.title'),
        old: pin,
        leave: () => signIn(local),
      },
      local,
      (chosen) => move(code, chosen),
    );
  };
  if (moves) return tryPin(local, pin, () => ({ to: 'move' }), begin);
  return logIn(local, pin, { to: 'renew' }).then(
    (accepted) => news(accepted, () => begin(accepted)),
    (error) => (is(error, ...FINAL) ? deviceIsOut(local, error) : Promise.reject(error)),
  );
}

function notAllowed(name = application(), why = t('denied.why', { name: context.account?.name ?? '' })) {
  show(
    t('denied.title', { application: name }),
    p(why),
    button(t('pin.other'), chooseUser),
    button(t('account.title'), home, 'quiet'),
  );
}

/** @param {Local} local @param {string} pin @param {Task['purpose']} purpose @param {Task['then']} then */
async function tryPin(local, pin, purpose, then) {
  // Only `goOn` leaves the page at once, and an application's code lasts a minute.
  return logIn(local, pin, await purpose(local), then === goOn).then(
    (accepted) => news(accepted, () => then(accepted)),
    (error) => (is(error, ...FINAL) ? deviceIsOut(local, error) : Promise.reject(error)),
  );
}

/** @param {Local} local @param {string} submit @param {Task['purpose']} purpose @param {Task['then']} then */
const pinFor = (local, submit, purpose, then) =>
  pinForm({ ...local, submit }, (pin) => tryPin(local, pin, purpose, then));

/** @param {Local} local @param {unknown} refusal @returns {Promise<void>} */
async function deviceIsOut(local, refusal) {
  // Another tab may have replaced it.
  const replacement = async () =>
    (await locals()).find(({ user, identity }) => user === local.user && identity !== local.identity);
  const stored = await replacement();
  if (stored) return signIn(stored);

  const askToForget = () =>
    show(
      t('gone.ask', { name: local.name }),
      p(t('gone.why')),
      button(t('gone.delete'), () => forget(local).then(welcome)),
      back(() => deviceIsOut(local, refusal)),
    );
  // A disabled user's key works again later, and nobody can invite them meanwhile.
  const isDisabled = is(refusal, 'disabled');
  show(
    t('gone.title', { name: local.name }),
    p(explain(refusal)),
    isDisabled && p(t('gone.disabled')),
    isDisabled ? button(t('problem.again'), () => signIn(local), 'main') : button(t('gone.again'), setUpAgain, 'main'),
    button(t('pin.other'), chooseUser, 'quiet'),
    button(t('gone.forget'), askToForget, 'quiet'),
  );
  void watch(byId('title'), async () => (await replacement()) && (approving ? welcome : start));
}

/** Shows what happened since the last login, if anything. @param {Accepted} accepted @param {() => unknown} then */
function news({ wrong, new_devices, changed_pins }, then) {
  if (!wrong && !new_devices.length) return then();
  const describe = (/** @type {Device} */ { identity, label, enrolled_at }) => {
    const values = { label, time: when(enrolled_at) };
    return p(changed_pins?.includes(identity) ? t('news.pin', values) : t('news.device', values));
  };
  return showOnce(() =>
    show(
      t('news.title'),
      wrong > 0 && p(t('news.wrong', { count: wrong })),
      ...new_devices.map(describe),
      button(t('continue'), then, 'main'),
      button(t('news.not-me'), home, 'quiet'),
    ),
  );
}

/** An application's code lasts a minute, so request it only after the user has read everything. @param {Partial<Accepted>} accepted */
async function goOn(accepted) {
  const { onward } = accepted;
  // The view stays while the application loads, and must not fetch a second code.
  waiting = null;
  if (onward && context.asked?.posts) {
    // A request for a signature is used up by now.
    if (!context.asked.signing) await refresh();
    if (!context.asked.refuses) return post(`/authorize?onward${location.hash}`, 'onward', onward);
  }
  try {
    const { redirect } = onward ? await call('onward', { onward }) : accepted;
    return redirect ? location.replace(redirect) : await home();
  } catch (error) {
    // The answer to an earlier call was lost, and `onward` works once.
    if (is(error, 'expired')) throw new Refusal('stale-request');
    if (!is(error, 'not-allowed')) throw error;
    return refresh().then(() => notAllowed());
  }
}

// --- Enrolling

/** Whether somebody who has had a device gets an invitation by email. */
const mailsAgain = () => context.mail && context.mail_recovery;

/** For somebody who has had a device. */
const setUpAgain = (title = t('code.title'), how = t('code.how')) => showCodeForm(title, how, false);

/** For somebody unknown to this browser. A private window leaves no trace, so that may not be a newcomer. */
const askForCode = () => showCodeForm(t('code.title'), t('code.how'), true);

/** @param {string} title @param {string} how @param {boolean} mayBeNew */
async function showCodeForm(title, how, mayBeNew) {
  const { verify_at } = context;
  const mail = mayBeNew ? context.mail : mailsAgain();
  showWaiting(
    title,
    sentBy(),
    phoneOffer(),
    approving && h('p', { class: 'warn' }, t('code.screen', { site: location.host })),
    p(how),
    textForm(t('code.label'), 'one-time-code', (typed) => typedCode(typed.replace(/.*(code|approve)=/, ''))),
    mayBeNew && p(t('code.before')),
    verify_at && button(t('code.verify'), () => location.assign(verify_at), 'quiet'),
    mail && button(t('code.mail'), askForMail, 'quiet'),
    context.mail && !mail && button(t('code.first'), askForCode, 'quiet'),
    (await locals()).length > 0 && back(welcome),
  );
}

/** A TV's code looks like the code for a new device. @param {string} code */
const typedCode = (code) =>
  invitation(code).catch(async (error) => {
    if (!is(error, 'unknown-code') || !context.phone) throw error;
    await call('approval', { code }).catch(() => Promise.reject(error));
    if ((await locals()).length) return approve(code);
    show(t('code.screen-title'), p(t('code.screen', { site: location.host })), back(askForCode));
  });

/** Every name gets the same texts, so that they do not reveal who has an account. */
function askForMail() {
  const limit = () => !mailsAgain() && p(t('ask.first'));
  const send = async (/** @type {string} */ name) => {
    await call('mail', { name, language: document.documentElement.lang });
    show(t('ask.sent'), p(t('ask.maybe')), limit(), back(askForCode));
  };
  show(t('ask.title'), limit(), textForm(t('ask.label'), 'username', send), back(askForCode));
}

/** An invitation's link that was opened again, or too late. @param {unknown} refusal */
async function spentInvitation(refusal) {
  const all = await locals();
  // This very browser may have used it, and lost the reply.
  const unfinished = is(refusal, 'used-code') && all.find((local) => local.unfinished === 'enrolment');
  if (unfinished) {
    history.replaceState(null, '', location.pathname);
    return signIn(unfinished);
  }

  const isSetUp = all.length > 0;
  show(
    is(refusal, 'used-code') ? t('spent.used') : t('spent.title'),
    p(explain(refusal)),
    isSetUp && p(t('spent.here')),
    is(refusal, 'used-code') && p(t('spent.add')),
    button(isSetUp ? t('pin.submit') : t('continue'), home, 'main'),
  );
}

/** A mail app's own web view has separate storage, so a device that is set up there is missing in the real browser. */
function usualBrowser() {
  const link = location.href;
  const outcome = h('div', { role: 'status' });
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(link);
      outcome.replaceChildren(p(t('enrol.copied')));
    } catch {
      // A web view may have no clipboard for scripts.
      outcome.replaceChildren(h('label', {}, t('enrol.by-hand'), h('input', { readonly: '', value: link })));
    }
  };
  return h('div', {}, p(`${t('enrol.private')} ${t('enrol.usual')}`), button(t('enrol.copy'), copy, 'quiet'), outcome);
}

/** Without the D-TAs' shares, a new PIN would be chosen in vain. @param {string} code */
function noEnrolmentNow(code) {
  show(
    t('enrol.later'),
    p(t('enrol.outage')),
    button(t('problem.again'), () => invitation(code), 'main'),
    wish().get('code') !== code && back(welcome),
  );
}

/** @param {string} code @returns {Promise<void>} */
async function invitation(code) {
  /** @type {Invited} */
  const invited = await call('invitation', { code });
  if (invited.no_shares) return noEnrolmentNow(code);
  const before = (await locals()).find(({ user }) => user === invited.user);
  const label = h('input', {
    value: invited.label ?? before?.label ?? describeBrowser(),
    maxlength: '64',
    autocomplete: 'off',
  });
  const willAsk = navigator.userAgent.includes('Firefox') && !(await navigator.storage?.persisted?.());
  const [personal, isOffered] = [
    h('input', { type: 'checkbox' }),
    Boolean(context.third_factor) && (await mayVerifyPeople()),
  ];
  const finish = async (/** @type {string} */ pin) => {
    const local = await enrol(
      code,
      invited,
      label.value.trim() || describeBrowser(),
      pin,
      await newLock(invited.name, personal.checked),
      'enrolment',
    );
    const hasReplaced = Boolean(local.previous);
    await complete(
      async () => enrolled(local, pin, await logIn(local, pin, signingIn()), hasReplaced),
      () => spentInvitation(new Refusal('unknown-code')),
    );
  };
  // Somebody who has typed the code has chosen this browser. No page can tell whether its window is private.
  const isLink = wish().get('code') === code;
  const advice = isLink ? usualBrowser() : p(t('enrol.private'));
  choosePin(
    {
      title: t('enrol.title', { name: invited.name }),
      why: t('enrol.why'),
      advice,
      submit: t('enrol.submit'),
      leave: isLink ? undefined : welcome,
    },
    { name: invited.name, digits: invited.pin_digits },
    finish,
    h('label', {}, t('enrol.label'), label),
    isOffered && tick(personal, t('enrol.personal')),
    willAsk && p(t('enrol.storage')),
  );
}

/**
 * Asks for a new PIN twice.
 * @param {{ title: string, why: string, advice?: Node | false, submit: string, old?: string, leave?: () => unknown }} texts
 * @param {{ name: string, digits: number }} owner @param {(pin: string) => unknown} finish @param {(Node | false)[]} more
 */
function choosePin({ title, why, advice, submit, old, leave }, { name, digits }, finish, ...more) {
  const about = { name, digits, isNew: true };
  const choose = () =>
    show(title, p(why), advice, pinForm({ ...about, submit: t('continue') }, repeat), leave && back(leave));
  const repeat = (/** @type {string} */ first) => {
    if (isGuessable(first)) throw new Refusal('pin-guessable');
    if (first === old) throw new Refusal('pin-same');
    const compare = (/** @type {string} */ pin) => {
      if (pin === first) return finish(pin);
      choose();
      throw new Refusal('pins-differ');
    };
    show(t('enrol.repeat'), pinForm({ ...about, submit }, compare, ...more), back(choose));
  };
  choose();
}

/**
 * Runs the steps after a new device is stored. They can be repeated safely, so after a lost request or reply, repeating
 * them is how the page learns what has happened. Enrolling again would not do: the code may be used by then.
 * @param {() => Promise<unknown>} steps @param {() => unknown} tooLate The view if the code has ended unused.
 * @returns {Promise<unknown>}
 */
async function complete(steps, tooLate) {
  try {
    return await steps().catch((error) => (is(error, ...PASSING) ? steps() : Promise.reject(error)));
  } catch (error) {
    if (is(error, 'removed')) return tooLate();
    if (!is(error, ...PASSING)) throw error;
    return show(
      t('enrol.cut'),
      // The advice of `no-verdict` is about typing a PIN.
      p(explain(is(error, 'no-verdict') ? new Refusal('no-answer') : error)),
      p(t('enrol.unsure')),
      button(t('problem.again'), () => complete(steps, tooLate), 'main'),
    );
  }
}

/**
 * Asks which device the new one replaces, unless it has replaced this browser's earlier one.
 * @param {Local} local @param {string} pin @param {Accepted} accepted @param {boolean} hasReplaced
 */
async function enrolled(local, pin, accepted, hasReplaced) {
  if (wish().has('code')) history.replaceState(null, '', location.pathname);
  await refresh();
  const mine = context.account;
  const others = mine?.devices.filter((device) => device.identity !== local.identity) ?? [];
  const proceed = () => (isForSomethingElse() ? welcome() : goOn(accepted));
  if (!mine || !others.length || hasReplaced) return proceed();

  const confirm = (/** @type {Device} */ old) => {
    const issuer = mine.devices.find(({ identity }) => identity === local.identity)?.added_by;
    const { questions, purpose } = removalChoices(mine, old, t('replace.lost'), issuer);
    const replace = () => logIn(local, pin, purpose()).then(proceed);
    show(
      t('remove.title', { label: old.label }),
      p(t('remove.why')),
      ...questions,
      button(t('replace.do'), replace, 'main'),
      back(ask),
    );
  };
  const ask = () =>
    show(
      t('replace.title'),
      button(t('replace.none'), proceed, 'main'),
      p(t('replace.why')),
      h('ul', {}, ...others.map((old) => deviceRow(mine, old, [t('replace.do'), () => confirm(old)]))),
    );
  return ask();
}

// --- The account

/** @param {Account} mine @returns {Promise<void>} */
async function account(mine) {
  const local = await findLocal(mine.device);
  // The browser has cleared its storage but kept its cookie.
  if (!local) return (await hasLostKeys()) ? call('sign-out', {}).then(home) : signOut(null);

  const inHand = mine.devices.find(({ identity }) => identity === mine.device);
  // An earlier release did not store the device's name.
  if (inHand) await amend(local, { label: inHand.label });

  const withPin = (/** @type {() => unknown} */ view) => belowAccount(withPermit(local, view));
  const row = (/** @type {Device} */ device) => {
    /** @type {[string, () => unknown][]} */
    const actions = [[t('remove.do'), withPin(() => remove(local, device, mine))]];
    if (device.needs_review && !inHand?.needs_review)
      actions.push([t('keep.do'), withPin(() => keepDevice(local, device))]);
    return deviceRow(mine, device, ...actions);
  };
  showWaiting(
    t('account.title'),
    p(t('account.who', { name: mine.name })),
    h('ul', {}, ...mine.devices.map(row)),
    button(
      t('add.title'),
      withPin(() =>
        codeFor(local, { to: 'add-device' }, t('add.why'), () => [
          t('add.title'),
          t('add.how', { site: location.host }),
        ]),
      ),
      'main',
    ),
    button(
      t('change.title'),
      withPin(() => changePin(local, inHand?.label ?? describeBrowser())),
    ),
    button(
      t('sessions.title'),
      belowAccount(() => showSessions(local.user, home)),
    ),
    context.phone && button(t('approve.other'), belowAccount(askForScreen)),
    !!context.passwords?.length &&
      button(
        t('otp.title'),
        withPin(() => password(local, context.passwords ?? [])),
      ),
    button(t('out.do'), () => callAs(local.user, 'sign-out', {}).then(signedOut)),
    h('small', {}, t('account.dtas', { dtas: context.dtas.join(', ') })),
  );
}

/** Opens a view from which the browser's Back leads to the account. @param {() => unknown} view */
const belowAccount = (view) => () => {
  if (!isBelowAccount) history.pushState(null, '');
  isBelowAccount = true;
  return view();
};

function returnToAccount() {
  if (isBelowAccount && !location.hash) void act(home);
  isBelowAccount = false;
}

/** @param {Local} local @param {Taker[]} takers */
function password(local, takers) {
  const get = async (/** @type {Taker} */ { id, name }, /** @type {() => string} */ how) => {
    const wanted = { to: 'get-password', application: id };
    if (is(await refusalOf(local, wanted), 'not-allowed')) return notAllowed(name ?? id);
    return codeFor(local, wanted, t('otp.why', { application: name ?? id }), () => [t('otp.title'), how()]);
  };
  const named = (/** @type {Taker} */ one) => get(one, () => t('otp.for', { application: one.name ?? one.id }));
  if (takers.length === 1) return takers[0].form ? named(takers[0]) : get(takers[0], () => t('otp.how'));
  return show(t('otp.which'), ...takers.map((one) => button(one.name ?? one.id, () => named(one))), back(home));
}

/** @param {Local} local @param {Device} device @param {Account} mine */
function remove(local, device, mine) {
  const { questions, purpose } = removalChoices(mine, device, t('remove.lost'));
  const done = async () => {
    if (device.identity !== local.identity) return home();
    await forget(local);
    show(t('remove.done'), p(t('remove.after')), button(t('done'), home, 'main'));
  };
  show(
    t('remove.title', { label: device.label }),
    p(mine.devices.length === 1 ? t('remove.last') : t('remove.why')),
    ...questions,
    pinFor(local, t('remove.do'), purpose, done),
    back(home),
  );
}

/** @param {Local} local @param {Device} device */
function keepDevice(local, { identity, label }) {
  const form = pinFor(local, t('keep.do'), () => ({ to: 'keep', device: identity }), home);
  show(t('keep.title', { label }), p(t('keep.why')), form, back(home));
}

/** The new PIN belongs to a new device, which ends this one. So a copy of the old token is worth nothing. @param {Local} local @param {string} label */
function changePin(local, label) {
  const tooLate = () => show(t('move.later'), p(t('error.change-late')), back(home));
  const choose = async (/** @type {string} */ old, /** @type {Accepted} */ { code }) => {
    const invited = await call('invitation', { code });
    if (invited.no_shares) return show(t('move.later'), p(t('change.outage')), back(home));
    const finish = async (/** @type {string} */ pin) => {
      const next = await succeed(local, code, label, pin, true).catch((error) =>
        is(error, 'unknown-code') ? null : Promise.reject(error),
      );
      if (!next) return tooLate();
      const signInAnew = async () => {
        await logIn(next, pin, { to: 'sign-in' });
        show(t('change.done'), p(t('change.after')), button(t('done'), home, 'main'));
      };
      // Once the old device has ended, `removed` means that the new one has ended since.
      return complete(signInAnew, () => (next.previous ? tooLate() : signIn(next)));
    };
    choosePin(
      { title: t('change.choose'), why: t('enrol.why'), submit: t('change.title'), old, leave: home },
      { name: invited.name, digits: invited.pin_digits },
      finish,
    );
  };
  const check = (/** @type {string} */ old) =>
    tryPin(
      local,
      old,
      () => ({ to: 'add-device' }),
      (accepted) => choose(old, accepted),
    );
  show(
    t('change.title'),
    p(t('change.ends')),
    p(t('change.first')),
    pinForm({ ...local, submit: t('continue') }, check),
    back(home),
  );
}

/** @param {Local} local @param {Purpose} purpose @param {string} why @param {() => [title: string, how: string]} texts */
function codeFor(local, purpose, why, texts) {
  const present = async (/** @type {Accepted} */ { code, qr }) => {
    const [shown, end] = [showCode(code), Date.now() + CODE_LIFE];
    await refresh();
    showOnce(() => {
      const [title, how] = texts();
      show(title, qr && qrCode(qr, t('add.qr')), shown, p(how), button(t('done'), home, 'main'));
    });
    void watchCode(shown, end, qr ? null : code);
  };
  show(
    texts()[0],
    p(why),
    p(t('pin.first')),
    pinFor(local, t('continue'), () => purpose, present),
    back(home),
  );
}

/** @param {string} title @param {string} [more] */
const codeIsOver = (title, more) => () => show(title, more && p(more), button(t('done'), home, 'main'));

/** Takes a password, or the code for another device, off the screen when it ends. @param {Node} shown @param {number} end @param {?string} password */
function watchCode(shown, end, password) {
  const before = context.account;
  return watch(shown, async () => {
    /** @type {Context} */
    const { account } = await call('context', {}).catch(() => context);
    // At another tab, the person has signed out or somebody else has signed in, which withdraws the code.
    if (account?.device !== before?.device) return home;
    if (password) return (Date.now() > end || (await hasEnded('password', password))) && codeIsOver(t('otp.over'));

    const added = account?.devices.find(({ identity }) => before?.devices.every((one) => one.identity !== identity));
    if (added) return codeIsOver(t('add.used', { label: added.label }), t('add.check'));
    return Date.now() > end && codeIsOver(t('add.expired'));
  });
}

/** @param {?string} logout */
async function signOut(logout) {
  const { redirect } = await call('sign-out', { logout });
  return redirect ? location.replace(redirect) : signedOut();
}

function signedOut() {
  show(t('out.done'), p(t('out.others')), button(t('pin.submit'), home, 'main'));
}

/** A browser that was closed has forgotten its session, so a logout cannot end what applications still have of it. */
function nobodyHere() {
  show(t('out.nobody'), p(t('out.earlier')), button(t('pin.submit'), home, 'main'));
}

byId('site').textContent = location.host;
// Without an application's request or a screen, `other-user` means that somebody else has signed in at another tab.
const isOutdated = (/** @type {unknown} */ error) =>
  is(error, 'stale-request') || (is(error, 'other-user') && !context.asked && !approving);
onFailure((error) => (isOutdated(error) ? start() : Promise.reject(error)));
addEventListener('popstate', returnToAccount);
addEventListener('hashchange', start);
addEventListener('focus', askAgain);
// A phone may show a tab without giving it the focus.
document.addEventListener('visibilitychange', askAgain);

// If the portal has sent this page in place of a redirect, the page takes the address that the redirect had.
const { address } = document.documentElement.dataset;
if (address && new URL(address).origin !== location.origin) {
  // A proxy has answered under another name, where this browser has no device.
  location.replace(address);
} else {
  if (address) history.replaceState(null, '', address);
  void start();
}
