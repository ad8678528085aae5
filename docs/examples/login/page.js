// The page for both servers. It enrols this browser, logs in, and revokes the device.
import { devices, enrol, forget, logIn } from 'dta-client/browser';

const form = document.forms[0];
const output = /** @type {HTMLOutputElement} */ (document.querySelector('output'));

/** Refusals after which a device can never sign in again. */
const FINAL = ['locked', 'revoked', 'unknown-device'];

/** The identities of devices under another key than the server's. They stay stored, in case the site goes back to that key. */
const outdated = new Set();
const usableDevice = async () => (await devices()).find(({ identity }) => !outdated.has(identity));

/** Posts a message to the server. Throws a refusal, with its `reason` and `triesLeft`. @param {string} step @param {object} message */
async function send(step, message) {
  const headers = { 'content-type': 'application/json', 'x-invitation': location.hash.slice(1) };
  const signal = AbortSignal.timeout(120_000);
  const response = await fetch(`/${step}`, { method: 'POST', headers, body: JSON.stringify(message), signal });
  const reply = await response.json();
  if (!response.ok) throw Object.assign(new Error(), reply);
  return reply;
}

/** @param {string} pin @returns {Promise<string>} */
async function enrolOrLogIn(pin) {
  const device = await usableDevice();
  if (!device) {
    const { user } = await enrol(pin, send);
    return `This browser is now a device of ${user}. Sign in with your PIN.`;
  }

  try {
    const { user } = await logIn(device, pin, send);
    form.revoke.hidden = false;
    return `You are signed in as ${user}.`;
  } catch (/** @type {any} */ error) {
    if (error.reason === 'key-changed') {
      outdated.add(device.identity);
      return (await usableDevice()) ? enrolOrLogIn(pin) : 'This site has a new key. Enrol this browser again.';
    }

    if (error.triesLeft) return `The PIN is wrong. Attempts left: ${error.triesLeft}.`;
    if (error.triesLeft === 0 || FINAL.includes(error.reason)) await forget(device);
    if (error.triesLeft === 0) return 'The PIN is wrong, and this device is now locked. Enrol it again.';
    throw error;
  }
}

async function revoke() {
  await forget(await send('revoke', {}));
  form.revoke.hidden = true;
  return 'This device is revoked.';
}

/** Runs one action, and shows how it ended. @param {() => Promise<string>} action */
async function show(action) {
  form.go.disabled = true;
  form.revoke.disabled = true;
  output.value = '';
  const outcome = await action().catch((error) => `That did not work: ${error.message}.`);

  form.pin.value = '';
  form.go.textContent = (await usableDevice()) ? 'Sign in' : 'Enrol';
  form.go.disabled = false;
  form.revoke.disabled = false;
  output.value = outcome;
}

form.addEventListener('submit', (event) => {
  event.preventDefault();
  show(() => enrolOrLogIn(form.pin.value));
});
form.revoke.addEventListener('click', () => show(revoke));
show(async () => '');
