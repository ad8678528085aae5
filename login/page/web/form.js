// Adds "Sign in with PIN" to a password form. The application serves a copy of this file itself:
//
//   <script src="form.js" data-login="https://login.example" data-application="wiki" defer></script>
(() => {
  const { login, application = '', label = 'Sign in with PIN' } = document.currentScript?.dataset ?? {};
  const password = /** @type {?HTMLInputElement} */ (document.querySelector('form input[type=password]'));
  const form = password?.form;
  const user = /** @type {?HTMLInputElement} */ (
    form?.querySelector('[autocomplete=username]') ??
      form?.querySelector('[type=text], [type=email], input:not([type])')
  );
  if (!login || !password || !form || !user)
    return console.error('form.js needs data-login, and a form with a name and a password');

  const button = Object.assign(form.appendChild(document.createElement('button')), {
    type: 'button',
    textContent: label,
  });
  button.onclick = () => {
    const state = crypto.randomUUID();
    sessionStorage.setItem('dta-state', state);
    location.assign(`${new URL(login)}#${new URLSearchParams({ password: application, state })}`);
  };

  const given = new URLSearchParams(location.hash.slice(1));
  if (!given.has('password')) return;
  history.replaceState(null, '', location.pathname + location.search);
  const expected = sessionStorage.getItem('dta-state');
  sessionStorage.removeItem('dta-state');
  // Without this, a link could sign its victim in to the sender's account.
  if (!expected || given.get('state') !== expected) return;
  [user.value, password.value] = [given.get('name') ?? '', given.get('password') ?? ''];
  for (const input of [user, password]) input.dispatchEvent(new Event('input', { bubbles: true }));
  // Many forms look for the name of their own button.
  form.requestSubmit(/** @type {?HTMLElement} */ (form.querySelector('[type=submit], button:not([type])')));
})();
