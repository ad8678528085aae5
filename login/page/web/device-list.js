// How the page shows a person's devices, and what it asks before it removes one.
import { button, h, p, t, tick, when } from './view.js';

/**
 * @import { Device, Purpose } from './device.js'
 *
 * @typedef {object} Account
 * @property {string} name
 * @property {string} device The device that is signed in.
 * @property {Device[]} devices
 * @property {Record<string, string[]>} ending_with
 * @property {Record<string, number>} [added_at] A verifier of 0.10.0 does not send this.
 * @property {Record<string, string>} added_from
 */

/** @param {Account} account @param {Device} device @param {[verb: string, action: () => unknown][]} actions */
export function deviceRow(account, device, ...actions) {
  const { identity, label, state, last_login, needs_review } = device;
  const isInHand = identity === account.device;
  const used = isInHand ? t('account.this') : t('account.used', { time: when(last_login) });
  const about = h(
    'div',
    {},
    h('strong', {}, label),
    h('small', {}, state === 'locked' ? t('account.locked') : used),
    h('small', {}, origin(account, device)),
    needs_review && h('small', { class: 'warn' }, isInHand ? t('account.review-here') : t('account.review')),
  );

  const offers = actions.map(([verb, action]) => {
    const offer = button(verb, action, 'quiet');
    offer.setAttribute('aria-label', `${verb}: ${label}`);
    return offer;
  });
  return h('li', {}, about, h('div', { class: 'offers' }, ...offers));
}

/**
 * The questions before a removal, and the purpose that their answers make. The verifier works out what ends with a lost
 * device, so the purpose names only what stays: a device that was added since this list was loaded ends too.
 * @param {Account} account @param {Device} device @param {string} question Whether the device is lost.
 * @param {string} [atHand] Another device that the person is known to have.
 * @returns {{ questions: Node[], purpose: () => Purpose }}
 */
export function removalChoices(account, device, question, atHand) {
  const checkbox = (/** @type {boolean} */ checked) => Object.assign(h('input', { type: 'checkbox' }), { checked });
  const lost = checkbox(![account.device, atHand].includes(device.identity));
  const others = account.devices
    .filter(({ identity }) => account.ending_with[device.identity].includes(identity))
    .map((other) => ({ other, box: checkbox(other.identity !== atHand) }));

  const ticks = others.map(({ other, box }) =>
    tick(box, h('span', {}, t('remove.added', { label: other.label }), h('small', {}, origin(account, other)))),
  );
  const line = h('div', { class: 'line' }, p(t('remove.line')), ...ticks);
  const showLine = () => (line.hidden = !lost.checked || !others.length);
  lost.addEventListener('change', showLine);
  showLine();

  const purpose = () => {
    const keep = others.filter(({ box }) => !box.checked).map(({ other }) => other.identity);
    return { to: 'remove', devices: [device.identity], lost: lost.checked, keep };
  };
  return { questions: [tick(lost, question), line], purpose };
}

/** @param {Account} account @param {Device} device */
function origin({ added_at, added_from }, { identity, enrolled_at }) {
  const [label, time] = [added_from[identity], when(added_at?.[identity] ?? enrolled_at)];
  return label === undefined ? t('account.added', { time }) : t('account.added-from', { time, label });
}
