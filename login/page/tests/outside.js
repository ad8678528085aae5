// For the stories about other people's programs, which packaging/scripts/relying-parties.sh puts below target/.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import * as oidc from 'openid-client';
import { ISSUER, dta } from './stage.js';

/** The file with the login's private certificate authority. */
export const CA = process.env.NODE_EXTRA_CA_CERTS;

/** @param {string} path */
export const inRepository = (path) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));

export async function freePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address();
  await once(server.close(), 'close');
  return port;
}

/** @param {string} program @param {string[]} words @param {import('node:child_process').StdioOptions} stdio */
function start(program, words, stdio) {
  const child = spawn(program, words, { stdio, env: { ...process.env, SSL_CERT_FILE: CA } });
  process.on('exit', () => child.kill('SIGKILL'));
  return child;
}

/**
 * Starts a program, and returns a function that waits for its next line of output.
 * @param {string} program @param {string[]} words
 * @returns {() => Promise<string>}
 */
export function linesOf(program, words) {
  const lines = createInterface(start(program, words, ['ignore', 'pipe', 'inherit']).stdout)[Symbol.asyncIterator]();
  return async () => (await lines.next()).value ?? assert.fail(`${program} has ended`);
}

/**
 * Starts a server that ends with this process, and waits until `isReady` returns a true value without throwing.
 * @param {string} program @param {string[]} words @param {() => Promise<unknown>} isReady
 */
export async function runServer(program, words, isReady) {
  const server = start(program, words, ['ignore', 'inherit', 'inherit']);
  server.unref();
  const deadline = Date.now() + 300_000;
  while (!(await isReady().catch(() => false))) {
    assert.equal(server.exitCode ?? server.signalCode, null, `${program} has ended`);
    assert.ok(Date.now() < deadline, `${program} is not ready after five minutes`);
    await setTimeout(200);
  }
}

/** Registers a service, and returns its secret. @param {string} id @param {...string} flags */
export const addService = (id, ...flags) =>
  dta('app', 'add', id, '--client-credentials', ...flags).match(/^client secret +(\S+)/m)[1];

/**
 * Registers a service, and returns a function that fetches an access token for it.
 * @param {string} id @param {...string} flags
 * @returns {Promise<(parameters?: Record<string, string>) => Promise<string>>}
 */
export async function service(id, ...flags) {
  const config = await oidc.discovery(new URL(ISSUER), id, addService(id, ...flags));
  return async (parameters) => (await oidc.clientCredentialsGrant(config, parameters)).access_token;
}
