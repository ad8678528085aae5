// Our own rows: a client share from a D-TA, and the login's code flow, single sign-on and refresh.
import assert from 'node:assert/strict';
import crypto from 'node:crypto';
import fs from 'node:fs';
import { dirname } from 'node:path';

import { readConfig } from '../../../clients/javascript/src/config.js';
import { Dta } from '../../../clients/javascript/src/dta.js';
import { signedPost, verify } from '../../../clients/javascript/src/http.js';
import { ed25519Key, sha256 } from '../../../clients/javascript/src/keys.js';
import { mpin } from '../../../clients/javascript/src/mpin.js';
import { CONNECTIONS, REDIRECT_URI, USERS, forAll, operations } from './flow.js';
import { Link, location, newAddress } from './link.js';
import { certificates, folder, lazy, program, run, serve, until } from './machine.js';
import { PIN, Phone } from './phone.js';
import { newDatabase } from './postgres.js';

/** @import { Contender } from './main.js' */
/** @typedef {'sqlite' | 'socket' | 'tls' | 'against'} Storage The other build's is like `tls`. */

export const DTA = program('DTA', 'dta');
/** Another build of `dta`, whose login takes turns with ours. */
export const AGAINST = program('AGAINST', '');

const FILES = { SOFTHSM2_CONF: 'softhsm.conf', DTA_SOCKET: 'op.sock', DTA_LOGIN_CONFIG: 'etc/dta/login/verifier.toml' };
const options = (dta = DTA) => ({ env: { ...FILES, DTA: dta } });

/** @param {string} dir @param {string} script */
const withDta = (dir, script, dta = DTA) => run(dir, `dta() { command "$DTA" "$@"; }; ${script}`, options(dta));

/** Founds and unlocks a D-TA with one customer, whose rates have no practical limit. @param {string} name */
async function startDta(name) {
  const [dir, address, { ca, cert, key }] = [folder(name), newAddress(), certificates()];
  const [at, prefix] = [`127.0.0.1:${address.port}`, dirname(String(program('SOFTHSM2_UTIL', 'softhsm2-util')))];
  const module = fs.realpathSync(`${prefix}/../lib/softhsm/libsofthsm2.so`);
  const sockets = { hsm_socket: 'hsm.sock', operator_socket: 'op.sock', proxy_socket: 'px.sock' };
  for (const [role, settings] of Object.entries({
    hsm: { module, token_label: 'east', pin_file: 'pin', socket: 'hsm.sock' },
    authority: { state_dir: 'state', anchor_dir: 'anchor', public_authority: at, ...sockets },
    proxy: { listen: at, public_authority: at, tls_cert: cert, tls_key: key, authority_socket: 'px.sock' },
  })) {
    const lines = Object.entries(settings).map(([setting, value]) => `${setting} = "${value}"\n`);
    fs.writeFileSync(`${dir}/${role}.toml`, lines.join(''));
  }
  const holder = '--holder-key ann.holder --passphrase-file pass';
  withDta(
    dir,
    `mkdir tokens anchor; echo "directories.tokendir = $PWD/tokens" >softhsm.conf
    echo 13579246 >pin; echo correct horse battery >pass
    "${prefix}/softhsm2-util" --init-token --free --label east --pin 13579246 --so-pin 86429753
    dta holder new ann --passphrase-file pass
    dta ceremony plan --authority east --m 1 --hsm-config hsm.toml --holder-pub ann.holder.pub >plan.toml
    dta ceremony run plan.toml --state-dir state --hsm-config hsm.toml --out ceremony ${holder}`,
  );
  const servers = [];
  for (const [role, isReady] of Object.entries({
    hsm: () => fs.statSync(`${dir}/hsm.sock`),
    authority: () => fs.statSync(`${dir}/op.sock`),
    proxy: () => new Link(address).send(200, '/v1/authority'),
  })) {
    if (role === 'proxy') withDta(dir, `dta unlock --share ceremony/*-1-1.share ${holder} --no-wait`);
    const command = role === 'authority' ? '"$DTA-authority"' : `"$DTA" ${role}`;
    servers.push(serve(dir, `${command} --config ${role}.toml`, options()));
    await until(servers[servers.length - 1], isReady);
  }
  withDta(
    dir,
    `dta request new-key --out acme.key
    dta customer add acme --key acme.pub --key-file "$PWD/acme.key" --ca-file "${ca}" >customer.toml
    printf '[rates.%s]\nper_minute = 1000000\nburst = 1000000\n' client-share time-permit >policy.toml
    dta customer policy set acme --file policy.toml`,
  );
  return { customer: `${dir}/customer.toml`, address, servers, version: withDta(dir, 'dta --version') };
}

/**
 * A `plain` share has no proof and no encryption, like a signature from Vault.
 * @param {'proven' | 'plain'} kind @returns {Promise<Contender>}
 */
export async function share(kind) {
  const { customer, address, servers, version } = await startDta(kind);
  const config = readConfig(customer);
  const [[pins], seed] = [config.dtas, crypto.randomBytes(32)];
  const { response_key } = await new Link(address).json(200, '/v1/authority');
  const responseKey = ed25519Key(Buffer.from(response_key.statement.public_key, 'hex'));
  const [dta, recipient] = [new Dta(config, pins), mpin('recipient', seed).toString('hex')];
  function newRequest() {
    const identity = crypto.randomBytes(32).toString('hex');
    const body = JSON.stringify(kind === 'plain' ? { identity } : { identity, proof: true, recipient });
    return { identity, ...signedPost(pins, config.key, '/v1/client-shares', body) };
  }
  /** @type {ReturnType<typeof newRequest>[]} */
  let stock = [];
  let replies = 0;
  return {
    address,
    servers,
    version,
    // A new connection is a stranger's until its first signed request, and a customer gets less CPU beside strangers.
    leadIn: 1.5,
    prepare: (count) => (stock = Array.from({ length: count }, newRequest)),
    async operate(link) {
      const request = stock.pop() ?? newRequest();
      const reply = await link.send(200, request.path, request.body, request.fields);
      return () => {
        verify(reply, request, responseKey);
        const { share, enc, ciphertext } = JSON.parse(String(reply.body));
        if (kind === 'plain') return assert.match(share, /^[0-9a-f]{96}$/);

        assert(enc && ciphertext);
        // In WebAssembly, the check of a proof takes many times as long as the D-TA takes for a share.
        if (replies++ % 200) return;
        const info = [Buffer.from('dta reply v1'), Buffer.from(pins.authority, 'hex'), sha256(request.base)];
        const opened = JSON.parse(String(mpin('open', seed, Buffer.concat(info), enc, ciphertext)));
        const [key] = pins.keys;
        const proven = [opened.proof, request.identity, opened.share];
        mpin('check-client-share', key.suite, key.commitment, dta.proofContext(key), ...proven);
      };
    },
  };
}

/** The logins have a D-TA of their own. It is idle in the rounds, because a verifier keeps the day's permits. */
const dtaOfLogins = lazy(() => startDta('behind'));

/** The rows on PostgreSQL over TLS share their servers, as the rows of Keycloak do. */
const logins = {
  sqlite: lazy(() => startLogin('sqlite', CONNECTIONS)),
  socket: lazy(() => startLogin('socket', CONNECTIONS)),
  tls: lazy(() => startLogin('tls', USERS)),
  against: lazy(() => startLogin('against', USERS, AGAINST)),
};

/** @param {Storage} storage @param {import('./flow.js').Kind} kind @returns {Promise<Contender>} */
export async function login(storage, kind) {
  const { kinds, ...contender } = await logins[storage]();
  // The verifier closes spare connections to PostgreSQL after five idle seconds, and opens them again in the lead-in.
  return { ...contender, operate: await kinds[kind](), leadIn: contender.database && 1.5 };
}

/** @param {Storage} storage @param {number} users */
async function startLogin(storage, users, dta = DTA) {
  const { customer } = await dtaOfLogins();
  const dir = folder(storage);
  const address = { ...newAddress(), ca: `${dir}/etc/dta/login/ca.pem` };
  const database = storage === 'sqlite' ? undefined : await newDatabase();
  let flags = '';
  if (database) {
    const { name, port, password } = database;
    fs.writeFileSync(`${dir}/db.password`, password, { mode: 0o600 });
    flags =
      storage === 'socket'
        ? `--database 'postgres://${name}@/${name}?host=${database.dir}&port=${port}'`
        : `--database postgres://${name}@127.0.0.1:${port}/${name} \
          --database-password-file db.password --database-ca-file "${certificates().ca}"`;
  }
  // A sign-in asks no D-TA, so one is enough. The build in `AGAINST` may not know the flag for that.
  if (withDta(dir, 'dta setup login --help', dta).includes('--single-dta')) flags += ' --single-dta';
  withDta(
    dir,
    `dta setup login --root . --self-signed --issuer ${address.origin} --listen 127.0.0.1:${address.port} \
      --customer "${customer}" ${flags}
    cd etc/dta/login
    sed -i /^monitor_listen/d verifier.toml portal.toml
    sed -i '1i requests_per_minute = 10000000' portal.toml
    grep -q '^require_proof = true' verifier.toml`,
    dta,
  );
  const servers = ['verifier', 'portal'].map((role) =>
    serve(dir, `"$DTA" ${role} --config etc/dta/login/${role}.toml`, options(dta)),
  );
  await until(servers[0], () => new Link(address).send(200, '/jwks'));

  /** @param {string} words @returns {string} */
  const addApp = (words) =>
    JSON.parse(withDta(dir, `dta app add ${words} --redirect ${REDIRECT_URI} --json`, dta)).client_secret;
  const secrets = { app: addApp('app'), stay: addApp('stay --refresh-tokens') };
  const phones = await enrol(dir, address, users, dta);
  const kinds = await operations({
    address,
    issuer: address.origin,
    secrets,
    users,
    logIn: (link, user, authorize) => logIn(link, phones[user], authorize),
  });
  return { address, servers, database, version: withDta(dir, 'dta --version', dta), kinds };
}

/** Adds users with one device each. @param {string} dir @param {import('./link.js').Address} address @param {number} count */
async function enrol(dir, address, count, dta = DTA) {
  const names = Array.from({ length: count }, (_, user) => `user${user}`);
  fs.writeFileSync(
    `${dir}/users.csv`,
    ['name,email', ...names.map((name) => `${name},${name}@app.example`)].join('\n'),
  );
  const invitations = withDta(dir, 'dta user import users.csv --no-mail', dta).match(/https:[^\s,"]+/g) ?? [];
  assert.equal(invitations.length, count);

  invitations.forEach((url, at) => fs.writeFileSync(`${dir}/${at}.invitation`, url, { mode: 0o600 }));
  // A script has two minutes, so each enrols only some of the devices.
  for (let first = 0; first < count; first += 100) {
    withDta(
      dir,
      `echo ${PIN} >pin; seq ${first} ${Math.min(first + 100, count) - 1} | xargs -P 4 -I @ \
        "$DTA" device enroll --invitation @.invitation --device @.device --pin-file pin --ca-file "${address.ca}"`,
      dta,
    );
  }

  // A first login makes the verifier fetch the permit and the phone compute its tables. Neither belongs in a round.
  const phones = names.map((_, at) => new Phone(`${dir}/${at}.device`));
  await forAll(address, phones, async (link, phone) => phone.begin(await link.json(200, '/api/permit', phone.device)));
  return phones;
}

/** Makes the page's calls, and returns the address with the code. @param {Link} link @param {Phone} phone @param {string} authorize */
async function logIn(link, phone, authorize) {
  // A flow leaves two events. Past 1,000 events of a user in a day, the verifier records fewer and would look too fast.
  assert(phone.logins < 480, 'a user has logged in too often; lower ROUNDS or ROUND_S');
  const { device } = phone;
  const call = (/** @type {string} */ name, /** @type {object} */ body) => link.json(200, `/api/${name}`, body);

  const request = decodeURIComponent(location(await link.send(303, authorize)).split('#request=')[1]);
  await call('context', { request });
  const permit = await call('permit', device);

  const { u, answer } = phone.begin(permit);
  const begun = await call('begin', { device, purpose: { to: 'sign-in', request }, day: permit.day, u });
  const finished = await call('finish?onward', answer(begun));

  // A verifier of 0.5.0 ignores the flag, and gives the code only for a further call.
  const { redirect } = finished.onward ? await call('onward', { onward: finished.onward }) : finished;
  return String(redirect);
}
