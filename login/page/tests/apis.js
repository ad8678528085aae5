// openid-client as an application, a service and two APIs, and jose as an API that asks nobody.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createRemoteJWKSet, jwtVerify } from 'jose';
import * as oidc from 'openid-client';

const { CALLBACK, DTA, ISSUER } = process.env;
const [ORDERS, STOCK, INACTIVE] = ['https://orders.example', 'https://stock.example', { active: false }];
/** @type {(...words: string[]) => Buffer} */
const dta = (...words) => execFileSync(DTA, words, { stdio: 'pipe' });
/** @type {(id: string) => Promise<oidc.Configuration>} */
const connect = (id) => oidc.discovery(new URL(ISSUER), id, readFileSync(`${id}.secret`, 'utf8'));
const [shop, nightly, orders, stock] = await Promise.all(['shop', 'nightly', 'orders', 'stock'].map(connect));
const keys = createRemoteJWKSet(new URL(shop.serverMetadata().jwks_uri));
const requiredClaims = ['exp', 'sub', 'client_id', 'iat', 'jti'];
/** @type {(token: string, audience: string, more?: import('jose').JWTVerifyOptions) => ReturnType<typeof jwtVerify>} */
const check = (token, audience, more) =>
  jwtVerify(token, keys, { issuer: ISSUER, audience, typ: 'at+jwt', requiredClaims, ...more });

// A person's token is for one API, for five minutes, and is no ID token.
const tokens = await oidc.authorizationCodeGrant(shop, new URL(CALLBACK), {}, { resource: ORDERS });
const { sub, groups, role } = tokens.claims();
assert.deepEqual([groups, role], [['staff'], 'Viewer']);
const { payload } = await check(tokens.access_token, ORDERS);
assert.deepEqual([payload.sub, payload.client_id, payload.policy, payload.role], [sub, 'shop', ['read'], undefined]);
await assert.rejects(check(tokens.access_token, STOCK), { claim: 'aud' });
await assert.rejects(check(tokens.id_token, 'shop'), { claim: 'typ' });
for (const audience of ['shop', 'orders']) {
  await assert.rejects(jwtVerify(tokens.access_token, keys, { issuer: ISSUER, audience }), { claim: 'aud' });
}
const currentDate = new Date((payload.iat + 300) * 1000);
await assert.rejects(check(tokens.access_token, ORDERS, { currentDate }), { claim: 'exp' });
await assert.rejects(oidc.fetchUserInfo(shop, tokens.access_token, sub), { status: 401 });

// Only that API hears of it, and only until the device is revoked.
const told = await oidc.tokenIntrospection(orders, tokens.access_token);
assert.deepEqual([told.active, told.sub, told.aud, told.exp], [true, sub, ORDERS, payload.exp]);
assert.deepEqual(await oidc.tokenIntrospection(stock, tokens.access_token), INACTIVE);
await assert.rejects(oidc.tokenIntrospection(shop, tokens.access_token), { error: 'unauthorized_client' });
const stranger = new oidc.Configuration(orders.serverMetadata(), 'orders');
await assert.rejects(oidc.tokenIntrospection(stranger, tokens.access_token), { status: 401 });
dta('user', 'revoke', 'alice', '--all');
assert.deepEqual(await oidc.tokenIntrospection(orders, tokens.access_token), INACTIVE);

// A service's token has the algorithm of its API, and ends with the service's secret.
assert.ok(nightly.serverMetadata().grant_types_supported.includes('client_credentials'));
const { access_token } = await oidc.clientCredentialsGrant(nightly);
assert.equal((await check(access_token, ORDERS)).payload.sub, 'service:nightly');
await assert.rejects(oidc.clientCredentialsGrant(nightly, { resource: STOCK }), { error: 'invalid_target' });
await assert.rejects(oidc.clientCredentialsGrant(shop), { error: 'unauthorized_client', status: 400 });
dta('app', 'set', 'nightly', '--may-call', ORDERS, '--may-call', STOCK);
const other = await oidc.clientCredentialsGrant(nightly, { resource: STOCK });
assert.equal((await check(other.access_token, STOCK)).protectedHeader.alg, 'ES256');
assert.equal((await oidc.tokenIntrospection(orders, access_token)).active, true);

// It gets the scopes that it asks for and may have, and the role of its group.
dta('app', 'set', 'orders', '--api-scope', 'orders:read', '--api-scope', 'orders:write');
dta('app', 'set', 'nightly', '--default-resource', ORDERS, '--service-group', 'staff');
dta('app', 'set', 'nightly', '--allow-group-scope', ORDERS, 'orders:read', 'staff');
const scoped = await oidc.clientCredentialsGrant(nightly, { scope: 'openid orders:read orders:write' });
const { payload: own } = await check(scoped.access_token, ORDERS);
assert.deepEqual(
  [scoped.scope, own.scope, own.groups, own.policy],
  ['orders:read', 'orders:read', ['staff'], ['read']],
);
const tooLong = { error: 'invalid_request', error_description: "the request's body exceeds 64 KiB" };
await assert.rejects(oidc.tokenIntrospection(orders, 'a'.repeat(70_000)), tooLong);
dta('app', 'new-secret', 'nightly');
assert.deepEqual(await oidc.tokenIntrospection(orders, access_token), INACTIVE);
