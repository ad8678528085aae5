// The application's part of a code flow, of a single sign-on and of a refresh, which is the same for every provider.
import assert from 'node:assert/strict';
import crypto from 'node:crypto';

import { Link, location } from './link.js';
import { lazy, setting } from './machine.js';

/** @import { Operation } from './main.js' */

/**
 * @typedef {object} Provider It has two clients, `app` and `stay`. Only `stay` uses refresh tokens.
 * @property {import('./link.js').Address} address
 * @property {string} issuer
 * @property {Record<Client, string>} secrets
 * @property {number} users The number of its users, who are numbered from 0.
 * @property {(link: Link, user: number, authorize: string) => Promise<string>} logIn Returns the address with the code.
 * @property {number} [redirect] The status with which the provider redirects a user who is signed in.
 * @property {boolean} [alwaysGivesRefreshToken] Whether `app` gets a refresh token too.
 *
 * @typedef {'app' | 'stay'} Client
 * @typedef {'flow' | 'sso' | 'refresh'} Kind
 * @typedef {{ id_token: string, access_token: string, refresh_token?: string }} Tokens
 */

export const CONNECTIONS = 32;
/** The number of users of each row that is compared with Keycloak. No two connections have the same user at once. */
export const USERS = Math.round(setting('USERS', 300, CONNECTIONS));
/** Nobody follows the redirect to this address. */
export const REDIRECT_URI = 'https://app.example/cb';

/**
 * Returns a function for each kind of row, which prepares the row's users and makes its operation.
 * @param {Provider} provider
 * @returns {Promise<Record<Kind, () => Promise<Operation>>>}
 */
export async function operations(provider) {
  const { address, issuer, secrets, logIn, redirect = 303, alwaysGivesRefreshToken = false } = provider;
  const { authorization_endpoint, token_endpoint, key } = await discover(provider);
  const users = Array.from({ length: provider.users }, (_, user) => user);

  /** @param {Client} client_id @param {Record<string, string>} more */
  function authorize(client_id, more) {
    const query = { client_id, redirect_uri: REDIRECT_URI, response_type: 'code', scope: 'openid', ...more };
    return `${authorization_endpoint}?${new URLSearchParams(query)}`;
  }

  /** @param {Link} link @param {Client} client_id @param {Record<string, string>} grant @returns {Promise<Tokens>} */
  async function exchange(link, client_id, grant) {
    // The application has none of the browser's cookies, and the link's next user must not find them either.
    link.cookies = new Map();
    const { body } = await link.form(200, token_endpoint, { client_id, client_secret: secrets[client_id], ...grant });
    return JSON.parse(String(body));
  }

  /** @param {Link} link @param {Client} client @param {string} back The address to which the browser returns. */
  function redeem(link, client, back) {
    const code = new URL(back, issuer).searchParams.get('code');
    assert(code, `the browser went to ${back.slice(0, 200)}, and got no code`);
    return exchange(link, client, { grant_type: 'authorization_code', redirect_uri: REDIRECT_URI, code });
  }

  /** @param {Tokens} tokens @param {Client} client @param {string} [nonce] */
  function check(tokens, client, nonce) {
    const [header, payload, signature] = tokens.id_token.split('.');
    const [{ alg }, claims] = [header, payload].map((part) => JSON.parse(String(Buffer.from(part, 'base64url'))));
    assert.deepEqual([alg, claims.iss, claims.aud, claims.nonce], ['RS256', issuer, client, nonce]);
    assert(crypto.verify('sha256', Buffer.from(`${header}.${payload}`), key, Buffer.from(signature, 'base64url')));
    assert(tokens.access_token);
    assert.equal(Boolean(tokens.refresh_token), client === 'stay' || alwaysGivesRefreshToken);
  }

  // Single sign-on and refresh need one login of each user, before the clock starts.
  const sessions = lazy(() =>
    forAll(address, users, async (link, user) => {
      const back = await logIn(link, user, authorize('stay', {}));
      const { cookies } = link;
      return { cookies, tokens: await redeem(link, 'stay', back) };
    }),
  );

  return {
    flow: async () =>
      inTurn(users, async (link, user) => {
        const nonce = crypto.randomUUID();
        const back = await logIn(link, user, authorize('app', { prompt: 'login', nonce }));
        const tokens = await redeem(link, 'app', back);
        return () => check(tokens, 'app', nonce);
      }),

    sso: async () =>
      inTurn(await sessions(), async (link, session) => {
        const nonce = crypto.randomUUID();
        link.cookies = session.cookies;
        const back = location(await link.send(redirect, authorize('app', { nonce })));
        const tokens = await redeem(link, 'app', back);
        return () => check(tokens, 'app', nonce);
      }),

    refresh: async () =>
      inTurn(await sessions(), async (link, session) => {
        const refresh_token = String(session.tokens.refresh_token);
        const tokens = await exchange(link, 'stay', { grant_type: 'refresh_token', refresh_token });
        session.tokens = tokens;
        return () => check(tokens, 'stay');
      }),
  };
}

/**
 * Does some work for each item before the clock starts, on a few connections.
 * @template T, R
 * @param {import('./link.js').Address} address @param {T[]} items @param {(link: Link, item: T) => Promise<R>} work
 */
export async function forAll(address, items, work) {
  const remaining = items.entries();
  /** @type {R[]} */
  const results = [];
  const callers = Array.from({ length: 4 }, async () => {
    const link = new Link(address);
    for (const [at, item] of remaining) results[at] = await work(link, item);
    link.agent.destroy();
  });

  await Promise.all(callers);
  return results;
}

/** Reads the provider's endpoints and its RSA key. @param {Provider} provider */
async function discover({ address, issuer }) {
  const link = new Link(address);
  /** @type {Record<'authorization_endpoint' | 'token_endpoint' | 'jwks_uri', string>} */
  const endpoints = await link.json(200, `${issuer}/.well-known/openid-configuration`);
  /** @type {{ keys: crypto.webcrypto.JsonWebKey[] }} */
  const { keys } = await link.json(200, endpoints.jwks_uri);

  const signer = keys.find(({ kty, use }) => kty === 'RSA' && use !== 'enc');
  const key = crypto.createPublicKey({ format: 'jwk', key: signer ?? {} });
  assert.equal(key.asymmetricKeyDetails?.modulusLength, 2048);
  return { ...endpoints, key };
}

/**
 * Makes an operation that serves the user who has waited longest.
 * @template T
 * @param {T[]} users @param {(link: Link, user: T) => Promise<() => void>} work
 * @returns {Operation}
 */
function inTurn(users, work) {
  const waiting = [...users];
  return async (link) => {
    const user = waiting.shift();
    assert(user !== undefined, 'there are more connections than users');
    const check = await work(link, user);
    waiting.push(user);
    return check;
  };
}
