// The views in which a phone signs in another screen. The digits travel from the phone to the screen, never the other way.
// A terminal of the device grant is approved in the same views, and takes no digits.
import { call, hasEnded, locals } from './device.js';
import {
  button,
  describeBrowser,
  digitsForm,
  h,
  listed,
  p,
  qrCode,
  show,
  showCode,
  showOnce,
  t,
  watch,
} from './view.js';

/**
 * @typedef {{ code: string, application: string, needs?: string, isTerminal: boolean }} Screen A screen that this phone is about to sign in.
 * @typedef {{ stays: boolean, days?: number, scopes?: string[], roles?: boolean, apis?: { name: string, resource: string, scopes?: string[] }[] }} Powers
 */

const DIGITS = 6;

/** On the screen. @param {?string} request @param {(confirmed: { onward: string }) => unknown} then @param {() => unknown} leave */
export async function usePhone(request, then, leave) {
  const { code, qr } = await call('phone', { request, browser: describeBrowser() });
  const again = () => usePhone(request, then, leave);
  const showOver = () =>
    show(t('phone.over'), button(t('phone.again'), again, 'main'), button(t('back'), leave, 'quiet'));
  // The view stays while the application loads.
  let isUsed = false;
  const confirm = async (/** @type {string} */ digits) => {
    const confirmed = await call('confirm', { request, code, digits }).catch((error) => {
      if (error.message === 'unknown-phone-code') showOver();
      throw error;
    });
    isUsed = true;
    return then(confirmed);
  };
  // A network has only a few codes at a time.
  const instead = (/** @type {() => unknown} */ view) => () => call('decline', { code }).then(view, view);

  const shown = showCode(code);
  showOnce(() =>
    show(
      t('phone.use'),
      qrCode(qr, t('phone.qr')),
      shown,
      p(t('phone.how', { site: location.host })),
      digitsForm(t('phone.digits'), DIGITS, confirm),
      button(t('phone.again'), instead(again), 'quiet'),
      button(t('back'), instead(leave), 'quiet'),
    ),
  );
  void watch(shown, async () => !isUsed && (await hasEnded('phone', code)) && showOver);
}

/** On the phone: what the code is for. @param {string} code @param {(screen: Screen) => unknown} agree @param {() => unknown} leave */
export async function askApproval(code, agree, leave) {
  const { application, browser, same_address, needs, terminal } = await call('approval', { code });
  const decline = async () => {
    // After any other failure, the code would still work.
    await call('decline', { code }).catch((error) => error.message === 'unknown-phone-code' || Promise.reject(error));
    show(t('approve.declined'), p(t('approve.nothing')), button(t('done'), leave, 'main'));
  };
  const network = h('p', same_address ? {} : { class: 'warn' }, same_address ? t('approve.near') : t('approve.far'));
  const about = terminal
    ? [
        p(t('terminal.compare')),
        showCode(terminal.code),
        network,
        ...powersOf(terminal),
        h('p', { class: 'warn' }, t('terminal.sent', { application })),
      ]
    : [p(t('approve.browser', { browser })), network, p(t('approve.only'))];
  show(
    terminal ? t('terminal.title', { application }) : t('approve.title', { application }),
    ...about,
    button(t('continue'), () => agree({ code, application, needs, isTerminal: Boolean(terminal) })),
    button(t('approve.not-me'), decline),
  );
}

/** Says all that a terminal gets. @param {Powers} powers */
function powersOf({ stays, days, scopes = [], roles, apis = [] }) {
  const known = { profile: t('terminal.profile'), email: t('terminal.email'), groups: t('terminal.groups') };
  const facts = Object.entries(known).flatMap(([scope, fact]) => (scopes.includes(scope) ? [fact] : []));
  if (roles) facts.push(t('terminal.roles'));
  const rows = apis.map(({ name, resource, scopes: own }) => {
    const more = own && h('small', {}, t('terminal.scopes', { scopes: own.join(', ') }));
    return h('li', { translate: 'no' }, h('div', {}, h('strong', {}, name), h('small', {}, resource), more));
  });
  return [
    facts.length > 0 && p(t('terminal.learns', { facts: listed(facts) })),
    ...(rows.length ? [p(t('terminal.apis')), h('ul', {}, ...rows)] : []),
    p(stays ? t('terminal.stays') : t('terminal.brief')),
    !!days && p(t('terminal.refresh', { count: days })),
  ];
}

/** On the phone, after the PIN. @param {string} digits @param {() => unknown} leave */
export function showDigits(digits, leave) {
  showOnce(() =>
    show(
      t('approve.digits'),
      showCode(digits),
      h('p', { class: 'warn' }, t('approve.secret')),
      button(t('done'), leave, 'main'),
    ),
  );
}

/**
 * A reply may have been lost. So before `error` is reported, this asks whether a device here has approved the code, and
 * if so shows that.
 * @param {string} code @param {Error} error @param {() => unknown} leave @returns {Promise<void>}
 */
export async function recallApproval(code, error, leave) {
  if (!['no-verdict', 'unknown-phone-code'].includes(error.message)) throw error;

  for (const { device } of await locals()) {
    const { approved } = await call('own-approval', { code, device }).catch((failure) => {
      // Without an answer, nobody can call the code mistyped.
      throw error.message === 'no-verdict' ? error : failure;
    });
    if (approved?.terminal) return showSignedIn(approved.application, leave);
    if (approved) return show(t('approve.already'), p(t('approve.lost')), button(t('done'), leave, 'main'));
  }
  throw error;
}

/** After the PIN for a terminal. @param {string} application @param {() => unknown} leave */
export function showSignedIn(application, leave) {
  show(t('terminal.done', { application }), p(t('terminal.back')), button(t('done'), leave, 'main'));
}
