// The rows of Vault and of oidc-provider. Somebody has installed both outside the project.
import assert from 'node:assert/strict';
import crypto from 'node:crypto';
import fs from 'node:fs';

import { CONNECTIONS, REDIRECT_URI, operations } from './flow.js';
import { Link, location, newAddress } from './link.js';
import { certificates, folder, lazy, program, read, serve, until } from './machine.js';

/** @import { Contender } from './main.js' */

export const VAULT = program('VAULT', 'vault');
export const OIDC_PROVIDER = process.env.NODE_PATH?.split(':')
  .map((modules) => `${modules}/oidc-provider`)
  .find((path) => fs.existsSync(path));

const vaultServer = lazy(async () => {
  const [dir, address, { cert, key }] = [folder('vault'), newAddress(), certificates()];
  const settings = {
    listener: { tcp: { address: `127.0.0.1:${address.port}`, tls_cert_file: cert, tls_key_file: key } },
    storage: { file: { path: 'data' } },
    api_addr: address.origin,
    disable_mlock: true,
    disable_clustering: true,
  };
  fs.writeFileSync(`${dir}/vault.json`, JSON.stringify(settings));
  // Vault links drivers that would look for a cloud's metadata service when it starts.
  const env = { SNOWFLAKE_DISABLE_PLATFORM_DETECTION: 'true', AWS_EC2_METADATA_DISABLED: 'true' };
  const [server, link] = [serve(dir, `"${VAULT}" server -config vault.json`, { env }), new Link(address)];
  await until(server, () => link.send(200, '/v1/sys/init'));
  const { keys, root_token } = await link.json(200, '/v1/sys/init', { secret_shares: 1, secret_threshold: 1 });
  const asRoot = (/** @type {number} */ status, /** @type {string} */ path, /** @type {object} */ body) =>
    link.json(status, `/v1/${path}`, body, { 'x-vault-token': root_token });
  const { version } = await asRoot(200, 'sys/unseal', { key: keys[0] });
  await asRoot(204, 'sys/audit/file', { type: 'file', options: { file_path: `${dir}/audit.log` } });
  await asRoot(204, 'sys/mounts/transit', { type: 'transit' });
  await asRoot(204, 'sys/policies/acl/signer', { policy: 'path "transit/sign/*" { capabilities = ["update"] }' });
  const { auth } = await asRoot(200, 'auth/token/create', { policies: ['signer'], ttl: '1h' });
  const { data } = await asRoot(200, 'transit/keys/signer', { type: 'ecdsa-p256' });
  const tokens = { policy: auth.client_token, root: root_token };
  return { address, server, version, tokens, publicKey: crypto.createPublicKey(data.keys[1].public_key) };
});

/** @param {'policy' | 'root'} caller @returns {Promise<Contender>} */
export async function vault(caller) {
  const { address, server, version, tokens, publicKey } = await vaultServer();
  return {
    address,
    servers: [server],
    version: `Vault ${version}`,
    async operate(link) {
      const [input, token] = [crypto.randomBytes(32), { 'x-vault-token': tokens[caller] }];
      const { data } = await link.json(200, '/v1/transit/sign/signer', { input: input.toString('base64') }, token);
      const signature = Buffer.from(data.signature.replace('vault:v1:', ''), 'base64');
      return () => assert(crypto.verify('sha256', input, publicKey, signature));
    },
  };
}

/** @param {'memory' | 'synced'} storage @returns {Promise<Contender>} */
export async function oidcProvider(storage) {
  const [dir, address, secret] = [folder(storage), newAddress(), crypto.randomUUID()];
  const pairs = Array.from({ length: CONNECTIONS }, () => crypto.generateKeyPairSync('ec', { namedCurve: 'P-256' }));
  const users = pairs.map(({ publicKey }) => publicKey.export({ type: 'spki', format: 'pem' }));
  const settings = { ...address, ...certificates(), storage, users, secret, redirectUri: REDIRECT_URI };
  fs.writeFileSync(`${dir}/settings.json`, JSON.stringify(settings));
  const script = `${import.meta.dirname}/provider.js`;
  const env = { NODE_PATH: `${OIDC_PROVIDER}/..`, NODE_ENV: 'production' };
  const server = serve(dir, `"${process.execPath}" "${script}" settings.json`, { env });
  await until(server, () => new Link(address).send(200, '/jwks'));

  /** @type {import('./flow.js').Provider['logIn']} */
  const logIn = async (link, user, authorize) => {
    const page = location(await link.send(303, authorize));
    const { challenge } = await link.json(200, page);
    const signature = crypto.sign('sha256', Buffer.from(challenge), pairs[user].privateKey).toString('hex');
    const resume = location(await link.form(303, page, { user: String(user), signature }));
    return location(await link.send(303, resume));
  };
  const secrets = { app: secret, stay: secret };
  const kinds = await operations({ address, issuer: address.origin, secrets, users: CONNECTIONS, logIn });
  const operate = await kinds.flow();

  const { version } = JSON.parse(read(`${OIDC_PROVIDER}/package.json`));
  return { address, servers: [server], version: `oidc-provider ${version} on Node.js ${process.version}`, operate };
}
