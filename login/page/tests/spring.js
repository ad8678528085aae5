// Spring Security's resource server, as tests/outside/spring-boot-*/Orders.java sets it up, requires the scope `orders:read`.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { CA, freePort, inRepository, runServer, service } from './outside.js';
import { ISSUER, browser, dta } from './stage.js';

await browser.close();
const [ORDERS, STOCK] = ['https://orders.example', 'https://stock.example'];
dta('app', 'add', 'orders', '--resource', ORDERS, '--api-scope', 'orders:read', '--api-scope', 'orders:write');
// The other API has a scope of the same name, so that only the audience tells its tokens apart.
dta('app', 'add', 'stock', '--resource', STOCK, '--api-scope', 'orders:read');
const token = await service(
  'nightly',
  ...['--may-call', ORDERS, '--may-call', STOCK, '--service-group', 'reporting'],
  ...['--allow-group-scope', ORDERS, 'orders:read', 'reporting'],
  ...['--allow-scope', ORDERS, 'orders:write', '--allow-scope', STOCK, 'orders:read'],
);

execFileSync('keytool', ['-importcert', '-noprompt', '-file', CA, '-keystore', 'ca.p12', '-storepass', 'public']);

for (const boot of ['spring-boot-3', 'spring-boot-4']) {
  const port = await freePort();
  const api = `http://127.0.0.1:${port}/orders`;
  await runServer(
    'java',
    [
      ...['-Djavax.net.ssl.trustStore=ca.p12', '-Djavax.net.ssl.trustStorePassword=public'],
      ...['-jar', inRepository(`target/${boot}/orders.jar`), '--server.address=127.0.0.1', `--server.port=${port}`],
      `--spring.security.oauth2.resourceserver.jwt.issuer-uri=${ISSUER}`,
      `--spring.security.oauth2.resourceserver.jwt.audiences=${ORDERS}`,
    ],
    () => fetch(api),
  );

  /** The status, and the reason for a refusal or else the body. @param {Record<string, string>} parameters */
  const call = async (parameters) => {
    const reply = await fetch(api, { headers: { authorization: `Bearer ${await token(parameters)}` } });
    return `${reply.status} ${reply.headers.get('www-authenticate') ?? (await reply.text())}`;
  };
  const LACKS_SCOPE = /^403 .*insufficient_scope/;
  assert.equal(await call({ resource: ORDERS, scope: 'orders:read' }), '200 service:nightly');
  assert.equal(await call({ resource: ORDERS, scope: 'orders:write orders:read' }), '200 service:nightly');
  assert.match(await call({ resource: ORDERS, scope: 'orders:write' }), LACKS_SCOPE);
  assert.match(await call({ resource: ORDERS }), LACKS_SCOPE);
  assert.match(await call({ resource: STOCK, scope: 'orders:read' }), /^401 .*invalid_token.*aud/);

  // Outside the group of the rule, the service asks for the scope in vain.
  dta('app', 'set', 'nightly', '--service-group', 'billing');
  assert.match(await call({ resource: ORDERS, scope: 'orders:read' }), LACKS_SCOPE);
  dta('app', 'set', 'nightly', '--service-group', 'reporting');
}
