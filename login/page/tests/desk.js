// A running console, for the stories in which `root` administers and `desk` is the help desk.
import { spawnSync } from 'node:child_process';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { DTA, ISSUER, PORT, device, dta, enrol, serve } from './stage.js';

// The console shares the portal's certificate. Over plain HTTP, each of its sign-ins would ask for the PIN.
export const [PIN, DESK] = ['904711', `https://localhost:${PORT}`];
const tls = 'tls_cert = "tls.pem"\ntls_key = "tls.key"\n';
const socket = readFileSync('etc/dta/login/verifier.toml', 'utf8').match(/^operator_socket = (.*)/m)[1];
/** Where the verifier listens for the console. A story may put a relay in between, whose socket is `RELAY`. */
export const CONSOLE_SOCKET = socket.slice(1, -1).replace('operator', 'console');
writeFileSync(
  'etc/dta/login/console.toml',
  `listen = "127.0.0.1:${PORT}"\nurl = "${DESK}"\nissuer = "${ISSUER}"\nca_file = "ca.pem"\nverifier_socket = "${process.env.RELAY ?? CONSOLE_SOCKET}"\n${tls}`,
);
dta('app', 'add', 'console', '--public', '--name', 'Console', '--redirect', `${DESK}/`);
await serve(PORT, 'console', '--config', 'etc/dta/login/console.toml');

export const user = (name) => JSON.parse(dta('user', 'show', name, '--json'));
export const app = (id) => JSON.parse(dta('app', 'list', '--json')).find((one) => one.id === id);
export const said = (...words) => spawnSync(DTA, words, { encoding: 'utf8' }).stderr;

/** Stops the verifier's clock this many seconds from now, so that no PIN grows old by the machine's speed. */
export function stopClock(ahead) {
  writeFileSync('clock.new', `${Math.ceil(Date.now() / 1000) + ahead}`);
  renameSync('clock.new', 'clock');
}

/** A new user in this group, and their browser, which is signed in. */
export async function member(name, group, options) {
  const page = await device(options);
  await enrol(page, dta('user', 'add', name, '--group', group), PIN);
  return page;
}
