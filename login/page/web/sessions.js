// The view in which a person sees where they are signed in, and ends any one of those sessions.
import { callAs } from './device.js';
import { button, h, p, show, t, when } from './view.js';

/**
 * @typedef {'browser' | 'application' | 'screen' | 'terminal'} Kind
 * @typedef {{ id: string, kind: Kind, application: ?string, name: ?string, device: string, began: number, last_used: number }} Session
 */

/** @param {string} user @param {() => unknown} leave @returns {Promise<unknown>} */
export async function showSessions(user, leave) {
  /** @type {{ sessions?: Session[] }} */
  const { sessions } = await callAs(user, 'sessions', {}).catch((error) =>
    error.message === 'signed-out' ? {} : Promise.reject(error),
  );
  // The person has ended this browser's own session.
  if (!sessions) return leave();
  const reload = () => showSessions(user, leave);
  const row = (/** @type {Session} */ session) => {
    const place = placeOf(session);
    const end = button(t('sessions.end'), () => endSession(user, session.id).then(reload), 'quiet');
    end.setAttribute('aria-label', `${t('sessions.end')}: ${place}`);
    const facts = [
      t('sessions.began', { time: when(session.began), label: session.device }),
      t('account.used', { time: when(session.last_used) }),
    ];
    return h('li', {}, h('div', {}, h('strong', {}, place), ...facts.map((fact) => h('small', {}, fact))), end);
  };
  return show(
    t('sessions.title'),
    p(t('sessions.why')),
    h('ul', {}, ...sessions.map(row)),
    button(t('sessions.all'), () => askToEndAll(user, reload, leave), 'quiet'),
    button(t('back'), leave, 'quiet'),
  );
}

/** @param {string} user @param {() => unknown} back @param {() => unknown} leave */
function askToEndAll(user, back, leave) {
  const endAll = async () => {
    await callAs(user, 'end-session', { id: 'all' });
    show(t('sessions.done'), p(t('out.others')), button(t('pin.submit'), leave, 'main'));
  };
  // Without a session, only a new sign-in shows whether an earlier click has ended the others.
  const attempt = () => endAll().catch((error) => (error.message === 'signed-out' ? leave() : Promise.reject(error)));
  show(
    t('sessions.ask'),
    p(t('sessions.ends')),
    button(t('sessions.all'), attempt, 'main'),
    button(t('back'), back, 'quiet'),
  );
}

/** An earlier click, whose reply was lost, may have ended this browser's own session. @param {string} user @param {string} id */
const endSession = (user, id) =>
  callAs(user, 'end-session', { id }).catch((error) => error.message === 'signed-out' || Promise.reject(error));

/** @param {Session} session */
function placeOf({ kind, name, application: id }) {
  const application = name ?? id ?? '';
  if (kind === 'browser') return t('sessions.browser');
  if (kind === 'screen') return t('sessions.screen', { application });
  return kind === 'terminal' ? t('sessions.terminal', { application }) : application;
}
