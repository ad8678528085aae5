// A server around npm's oidc-provider, which has no login of its own. Here a user signs a challenge with a P-256 key,
// as a passkey does. peers.js starts this program with a file of settings.
import assert from 'node:assert/strict';
import crypto from 'node:crypto';
import fs from 'node:fs';
import https from 'node:https';
import { createRequire } from 'node:module';
import { text } from 'node:stream/consumers';

/** @import { IncomingMessage, ServerResponse } from 'node:http' */

const require = createRequire(import.meta.url);
const { default: Provider } = await import(require.resolve('oidc-provider'));
const settings = JSON.parse(fs.readFileSync(process.argv[2], 'utf8'));
const keys = Array.from(settings.users, (/** @type {string} */ pem) => crypto.createPublicKey(pem));
/** @type {Map<string, string>} */
const challenges = new Map();

/** An adapter for SQLite, which syncs once for each write. */
function syncedAdapter() {
  const database = new (require('node:sqlite').DatabaseSync)('provider.db');
  database.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
    CREATE TABLE item (model, id, uid, payload, PRIMARY KEY (model, id));
    CREATE INDEX by_uid ON item (uid) WHERE uid IS NOT NULL`);
  const [put, get, byUid, consume, destroy] = [
    'REPLACE INTO item VALUES (?, ?, ?, ?)',
    'SELECT payload FROM item WHERE model = ? AND id = ?',
    'SELECT payload FROM item WHERE uid = ?',
    "UPDATE item SET payload = json_set(payload, '$.consumed', unixepoch()) WHERE model = ? AND id = ?",
    'DELETE FROM item WHERE model = ? AND id = ?',
  ].map((sql) => database.prepare(sql));
  const parsed = (/** @type {{ payload: string } | undefined} */ row) => row && JSON.parse(row.payload);
  /** @type {(model: string) => Record<string, (id: string, payload: { uid?: string }) => Promise<unknown>>} */
  const adapter = (model) => ({
    upsert: async (id, payload) =>
      put.run(model, id, model === 'Session' ? payload.uid : null, JSON.stringify(payload)),
    find: async (id) => parsed(get.get(model, id)),
    findByUid: async (uid) => parsed(byUid.get(uid)),
    consume: async (id) => consume.run(model, id),
    destroy: async (id) => destroy.run(model, id),
  });
  return adapter;
}

const client = { client_id: 'app', client_secret: settings.secret, redirect_uris: [settings.redirectUri] };
const provider = new Provider(settings.origin, {
  ...(settings.storage === 'synced' && { adapter: syncedAdapter() }),
  clients: [{ ...client, token_endpoint_auth_method: 'client_secret_post' }],
  jwks: { keys: [crypto.generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
  cookies: { keys: [crypto.randomUUID()] },
  features: { devInteractions: { enabled: false } },
  pkce: { required: () => false },
  ttl: { AccessToken: 3600, IdToken: 3600, Interaction: 3600, Session: 43200, Grant: 43200 },
  findAccount: (/** @type {unknown} */ _, /** @type {string} */ sub) => ({ accountId: sub, claims: () => ({ sub }) }),
});

/** A GET fetches the challenge, and a POST answers it. @param {IncomingMessage} request @param {ServerResponse} response */
async function logIn(request, response) {
  const { uid } = await provider.interactionDetails(request, response);
  if (request.method === 'GET') {
    challenges.set(uid, crypto.randomUUID());
    return response.end(JSON.stringify({ challenge: challenges.get(uid) }));
  }
  const { user, signature } = Object.fromEntries(new URLSearchParams(await text(request)));
  const challenge = Buffer.from(String(challenges.get(uid)));
  assert(challenges.delete(uid) && crypto.verify('sha256', challenge, keys[+user], Buffer.from(signature, 'hex')));
  const accountId = `user${user}`;
  const grant = new provider.Grant({ accountId, clientId: 'app' });
  grant.addOIDCScope('openid');
  const consent = { grantId: await grant.save() };
  return provider.interactionFinished(request, response, { login: { accountId }, consent });
}

const callback = provider.callback();
const tls = { cert: fs.readFileSync(settings.cert), key: fs.readFileSync(settings.key) };
https
  .createServer(tls, (request, response) => {
    if (!request.url?.startsWith('/interaction/')) return callback(request, response);
    return logIn(request, response).catch((error) => response.writeHead(400).end(String(error)));
  })
  .listen(settings.port, '127.0.0.1');
