// A site with a PIN login, in Node.js. docs/reference/building/own-login.md explains it.
//
//   dta dev -- node server.mjs
//   node server.mjs CUSTOMER.TOML [PORT]
//
// LOGIN_DATABASE may name a PostgreSQL database by its URL. That needs `npm install pg`.
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import { pathToFileURL } from 'node:url';

import { Client, LoginRefused, PostgresStore } from 'dta-client';

/** @import { IncomingMessage, ServerResponse } from 'node:http' */

const require = createRequire(import.meta.url);
const [config = process.env.DTA_CUSTOMER_CONFIG, port = '8080'] = process.argv.slice(2);

// This store lets the example run without a database. A restart forgets the devices together with their tries.
const values = new Map();
/** @type {import('dta-client').Store} */
const memory = {
  get: (key) => values.get(key),
  // A real store drops a value when it expires, so that it does not grow.
  set: (key, value) => values.set(key, value),
  take(key) {
    const value = values.get(key);
    values.delete(key);
    return value;
  },
  increment: (key) => values.set(key, (values.get(key) ?? 0) + 1).get(key),
};

const database = process.env.LOGIN_DATABASE;
const store = database ? new PostgresStore(require('pg'), database) : memory;

// The site starts even while a D-TA is locked. Logins then fail as unavailable, until the server share has come.
const logins = await new Client(config).loginServer(store, { wait: false });

// Whoever enrols becomes that user. A real site mails each user an invitation that works once.
const invitation = randomUUID();
const invitations = new Map().set(invitation, 'alice@example.com');
/** @type {Map<string | undefined, {user: string, identity: string}>} */
const sessions = new Map();

/** @param {IncomingMessage} request @param {ServerResponse} response @returns {Promise<[number, object]>} */
async function act(request, response) {
  const message = await readJson(request);
  switch (request.url) {
    case '/enrol': {
      const user = invitations.get(request.headers['x-invitation']);
      if (!user) return [403, { message: 'open the link that the server has printed' }];
      return [200, await logins.enrol(user, message)];
    }
    case '/permit':
      return [200, await logins.permit(message)];
    case '/challenge':
      return [200, await logins.challenge(message)];
    case '/verify': {
      const device = await logins.verify(message);
      const session = randomUUID();
      sessions.set(session, device);
      response.setHeader('set-cookie', `session=${session}; HttpOnly; SameSite=Strict`);
      return [200, device];
    }
    case '/revoke': {
      const session = /\bsession=([\w-]+)/.exec(request.headers.cookie ?? '')?.[1];
      const device = sessions.get(session);
      if (!device) return [403, { message: 'sign in first' }];
      await logins.revoke(device.identity);
      sessions.delete(session);
      return [200, device];
    }
    default:
      return [404, { message: 'there is no such step' }];
  }
}

/** A form on another site cannot send this content type. @param {IncomingMessage} request */
async function readJson(request) {
  const isShort = Number(request.headers['content-length']) <= 4096;
  try {
    if (request.headers['content-type'] === 'application/json' && isShort) {
      return JSON.parse(Buffer.concat(await request.toArray()).toString());
    }
  } catch {
    // The refusal below says what is expected.
  }
  throw new LoginRefused('malformed', 'expected JSON of at most 4096 bytes');
}

/** @param {unknown} error @returns {[number, object]} */
function failure(error) {
  if (error instanceof LoginRefused) return [403, { message: error.message, reason: error.reason, triesLeft: error.triesLeft }];
  console.error(error);
  return [503, { message: 'the server has failed; try again later' }];
}

// The page, and the browser's part of the package.
const library = pathToFileURL(require.resolve('dta-client/browser'));
const files = new Map()
  .set('/', await readFile(new URL('index.html', import.meta.url)))
  .set('/page.js', await readFile(new URL('page.js', import.meta.url)));
for (const name of ['browser.js', 'wasm.js', 'page-wasm.js']) {
  files.set(`/dta-client/${name}`, await readFile(new URL(name, library)));
}

const server = createServer(async (request, response) => {
  if (request.method === 'POST') {
    const [status, reply] = await act(request, response).catch(failure);
    response.writeHead(status, { 'content-type': 'application/json', 'cache-control': 'no-store' }).end(JSON.stringify(reply));
  } else {
    const type = request.url === '/' ? 'text/html' : 'text/javascript';
    response.writeHead(files.has(request.url) ? 200 : 404, { 'content-type': type }).end(files.get(request.url));
  }
});
server.listen(Number(port), '127.0.0.1', () => {
  const address = /** @type {import('node:net').AddressInfo} */ (server.address());
  console.log(`Open http://localhost:${address.port}/#${invitation}`);
});
