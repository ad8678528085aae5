// The application's part of a code flow, which is the same for every provider.
import assert from 'node:assert/strict';
import crypto from 'node:crypto';

import { Link } from './link.js';

/** @import { Address } from './link.js' */

/** Each connection has a user of its own. */
export const CONNECTIONS = 32;
/** Nobody follows the redirect to this address. */
export const REDIRECT_URI = 'https://app.example/cb';

/**
 * Makes the operation of a provider's row. Each flow starts without cookies, so the user has to log in again.
 * @param {Address} address @param {string} issuer @param {string} secret The secret of the client `app`.
 * @param {(link: Link, user: number, authorize: string) => Promise<string>} logIn Returns the address with the code.
 * @returns {Promise<import('./main.js').Operation>}
 */
export async function codeFlow(address, issuer, secret, logIn) {
  const setup = new Link(address);
  const provider = await setup.json(200, `${issuer}/.well-known/openid-configuration`);
  /** @type {{ keys: crypto.JsonWebKey[] }} */
  const { keys } = await setup.json(200, provider.jwks_uri);
  const signer = keys.find(({ kty, use }) => kty === 'RSA' && use !== 'enc');
  const key = crypto.createPublicKey({ format: 'jwk', key: signer ?? {} });
  assert.equal(key.asymmetricKeyDetails?.modulusLength, 2048);
  const client = { client_id: 'app', redirect_uri: REDIRECT_URI };

  return async (link, user) => {
    const nonce = crypto.randomUUID();
    const query = new URLSearchParams({ ...client, response_type: 'code', scope: 'openid', prompt: 'login', nonce });
    const back = new URL(await logIn(link, user, `${provider.authorization_endpoint}?${query}`));
    link.cookies.clear();
    const grant = { grant_type: 'authorization_code', code: String(back.searchParams.get('code')) };
    const { body } = await link.form(200, provider.token_endpoint, { ...client, ...grant, client_secret: secret });
    return () => {
      const tokens = JSON.parse(String(body));
      const [header, payload, signature] = tokens.id_token.split('.');
      const [{ alg }, claims] = [header, payload].map((part) => JSON.parse(String(Buffer.from(part, 'base64url'))));
      assert.deepEqual([alg, claims.iss, claims.aud, claims.nonce], ['RS256', issuer, 'app', nonce]);
      assert(crypto.verify('sha256', Buffer.from(`${header}.${payload}`), key, Buffer.from(signature, 'base64url')));
      assert(tokens.access_token && !tokens.refresh_token);
    };
  };
}
