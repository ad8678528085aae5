// kube-apiserver takes a service's access token, and RBAC gives the service a role by its group.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { CA, freePort, inRepository, runServer, service } from './outside.js';
import { ISSUER, PORT, browser, dta } from './stage.js';

await browser.close();
const [CLUSTER, ORDERS] = ['https://cluster.example', 'https://orders.example'];
const [ADMINISTRATOR, PODS, RBAC] = [randomUUID(), '/api/v1/pods', 'rbac.authorization.k8s.io'];
dta('app', 'add', 'cluster', '--resource', CLUSTER);
dta('app', 'add', 'orders', '--resource', ORDERS);
const nightly = await service('nightly', '--may-call', CLUSTER, '--may-call', ORDERS, '--service-group', 'reporting');
const backup = await service('backup', '--may-call', CLUSTER);

/** Calls the API server. @param {string} token @param {string} method @param {string} path @param {object} [body] */
async function call(token, method, path, body) {
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
  const ca = readFileSync('kubernetes/apiserver.crt');
  const sent = request(`https://127.0.0.1:${PORT}${path}`, { method, headers, ca }).end(JSON.stringify(body));
  const [reply] = await once(sent, 'response');
  return `${reply.statusCode} ${await text(reply)}`;
}

const [etcd, peer] = [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`];
await runServer(
  inRepository('target/kubernetes/bin/etcd'),
  [
    ...['--data-dir=etcd', `--listen-client-urls=${etcd}`, `--advertise-client-urls=${etcd}`],
    ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`, `--initial-cluster=default=${peer}`],
  ],
  async () => (await fetch(`${etcd}/health`)).ok,
);
writeFileSync('tokens.csv', `${ADMINISTRATOR},administrator,1,system:masters\n`);
execFileSync('openssl', ['ecparam', '-genkey', '-noout', '-name', 'prime256v1', '-out', 'accounts.key']);
await runServer(
  inRepository('target/kubernetes/bin/kube-apiserver'),
  [
    // These flags are those of docs/reference/applications/recipes.md.
    ...[`--oidc-issuer-url=${ISSUER}`, `--oidc-ca-file=${CA}`, `--oidc-client-id=${CLUSTER}`],
    ...['--oidc-username-prefix=login:', '--oidc-groups-claim=groups', '--oidc-groups-prefix=login:'],
    // The API server advertises a loopback address only without its endpoint reconciler.
    ...['--bind-address=127.0.0.1', '--advertise-address=127.0.0.1', '--endpoint-reconciler-type=none'],
    ...[`--secure-port=${PORT}`, '--cert-dir=kubernetes', `--etcd-servers=${etcd}`],
    ...['--authorization-mode=RBAC', '--token-auth-file=tokens.csv', '--service-cluster-ip-range=10.0.0.0/24'],
    ...['--service-account-key-file=accounts.key', '--service-account-signing-key-file=accounts.key'],
    '--service-account-issuer=https://accounts.cluster.example',
  ],
  async () => (await call(ADMINISTRATOR, 'GET', '/readyz')) === '200 ok',
);

/** Repeats a call for up to a minute while the API server answers with `status`. */
async function after(status, ...parameters) {
  const deadline = Date.now() + 60_000;
  for (;;) {
    const answer = await call(...parameters);
    if (!answer.startsWith(status) || Date.now() > deadline) return answer;
    await setTimeout(200);
  }
}
/** @param {string} path @param {object} fields */
const create = async (path, fields) =>
  assert.match(
    await call(ADMINISTRATOR, 'POST', `/apis/${RBAC}/v1/${path}`, { metadata: { name: 'readers' }, ...fields }),
    /^201 /,
  );

// The API server fetches the login's keys some seconds after its start. The group has no role yet.
const token = await nightly({ resource: CLUSTER });
assert.match(await after('401', token, 'GET', PODS), /^403 .*login:service:nightly.* cannot list/);

await create('clusterroles', { rules: [{ apiGroups: [''], resources: ['pods'], verbs: ['list'] }] });
await create('clusterrolebindings', {
  roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: 'readers' },
  subjects: [{ apiGroup: RBAC, kind: 'Group', name: 'login:reporting' }],
});
assert.match(await after('403', token, 'GET', PODS), /^200 .*PodList/);
assert.match(await call(token, 'GET', '/api/v1/secrets'), /^403 .*login:service:nightly.* cannot list/);
assert.match(await call(await backup(), 'GET', PODS), /^403 .*login:service:backup.* cannot list/);
assert.match(await call(await nightly({ resource: ORDERS }), 'GET', PODS), /^401 .*Unauthorized/);
