#!/usr/bin/env node
// A customer's site: serves the page, and gives its users' devices tickets.
//
// Needs Node.js 26 or newer and nothing else.
//
//   server.mjs customer.toml USER [PORT]
//
// `key_file` in customer.toml is a signing key with the role `ticket`. Anyone who opens the page on this machine counts as
// USER, so put your own login into `userOf` before you let others in. Prints a line of JSON for each device. Keep it with
// the user's record, because your M-Pin server needs `mpin_id`.

import crypto from 'node:crypto';
import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';

const [config, user, port = '8080'] = process.argv.slice(2);
if (!user) {
  console.error('usage: server.mjs customer.toml USER [PORT]');
  process.exit(2);
}

/** Who is signed in; `undefined` if nobody is. */
const userOf = (_request) => user;

// --- The pins of each D-TA ------------------------------------------------------------------------

/** Parses the subset of TOML that operators print: tables and string values. */
function readPins(toml) {
  const pins = { dta: [] };
  let table = pins;
  for (const line of toml.replace(/"""\n?([^]*?)"""/g, (_, text) => JSON.stringify(text)).split('\n')) {
    const key = /^\[dta\.keys\.(k[0-9]+)\]/.exec(line);
    const pair = /^([a-z0-9_]+) *= *("(?:[^"\\]|\\.)*")/.exec(line);
    if (line.startsWith('[[dta]]')) pins.dta.push((table = { keys: {} }));
    else if (key) table = pins.dta.at(-1).keys[key[1]] = {};
    else if (line.startsWith('[')) table = {};
    else if (pair) table[pair[1]] = JSON.parse(pair[2]);
  }
  return pins;
}

const toml = fs.readFileSync(config, 'utf8');
// The page hands on shares to be added. Those of a group would add up to a token that never logs in.
if (/^\s*number\s*=/m.test(toml)) {
  console.error(`server.mjs: ${config} describes a group, which this example cannot use; see "Tickets in a group" in docs/reference/building/clients.md`);
  process.exit(2);
}
const pins = readPins(toml);
const key = crypto.createPrivateKey(fs.readFileSync(path.resolve(path.dirname(config), pins.key_file)));

// --- Tickets --------------------------------------------------------------------------------------

const sha256 = (bytes) => crypto.createHash('sha256').update(bytes).digest();
const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');
const kid = sha256(crypto.createPublicKey(key).export({ type: 'spki', format: 'der' })).toString('base64url').slice(0, 22);
const isEd25519 = key.asymmetricKeyType === 'ed25519';

/** Signs a ticket that lets the device with this key fetch this identity's client share once. */
function ticketFor(dta, identity, recipient) {
  const x = Buffer.from(recipient, 'hex').toString('base64url');
  const signed = [
    { alg: isEd25519 ? 'EdDSA' : 'ES256', kid, typ: 'dta-ticket+jwt' },
    {
      aud: dta.authority,
      cnf: { jkt: sha256(JSON.stringify({ crv: 'X25519', kty: 'OKP', x })).toString('base64url') },
      exp: Math.floor(Date.now() / 1000) + 120,
      iss: dta.customer,
      jti: crypto.randomBytes(16).toString('base64url'),
      op: 'client-share',
      sub: identity,
    },
  ].map(encode).join('.');
  const signature = crypto.sign(isEd25519 ? null : 'sha256', Buffer.from(signed), { key, dsaEncoding: 'ieee-p1363' });
  return `${signed}.${signature.toString('base64url')}`;
}

/** Creates a device for this user: its `mpin_id`, and each D-TA's address, pins and ticket. */
function enrol(id, recipient) {
  const mpin_id = JSON.stringify({ id, salt: crypto.randomBytes(16).toString('hex'), v: 1 });
  const identity = sha256(mpin_id).toString('hex');
  console.log(JSON.stringify({ user: id, identity, mpin_id }));
  const dtas = pins.dta.map((dta) => {
    const [version, { commitment }] = Object.entries(dta.keys).at(-1);
    const { name, url, authority, node_key = dta.node_key_p256 } = dta;
    return { name, url, authority, node_key, key: version, commitment, ticket: ticketFor(dta, identity, recipient) };
  });
  return { mpin_id, dtas };
}

// --- HTTP -----------------------------------------------------------------------------------------

const PAGES = { '/': 'index.html', '/page.mjs': 0, '/enrol.mjs': 0, '/dta.mjs': 0, '/chacha20poly1305.mjs': 0 };
const SCRIPTS = ["default-src 'none'", "script-src 'self'", "frame-ancestors 'none'", "base-uri 'none'"];
const CALLS = `connect-src 'self' ${pins.dta.map((dta) => new URL(dta.url).origin).join(' ')}`;

async function answer(request, reply) {
  const send = (status, type, body) => {
    const headers = { 'content-type': type, 'cache-control': 'no-store', 'x-content-type-options': 'nosniff' };
    reply.writeHead(status, { ...headers, 'content-security-policy': [...SCRIPTS, CALLS].join('; ') }).end(body);
  };
  if (request.method === 'GET' && Object.hasOwn(PAGES, request.url)) {
    const file = PAGES[request.url] || request.url.slice(1);
    const type = file.endsWith('.html') ? 'text/html; charset=utf-8' : 'text/javascript';
    return send(200, type, fs.readFileSync(new URL(file, import.meta.url)));
  }
  if (request.method !== 'POST' || request.url !== '/device') return send(404, 'text/plain', 'there is no such page');
  // Another site's page needs a CORS preflight to send this type, and this server never grants one.
  if (request.headers['content-type'] !== 'application/json') return send(415, 'text/plain', 'expected JSON');
  const who = userOf(request);
  if (!who) return send(401, 'text/plain', 'sign in first');
  let body = '';
  for await (const piece of request) {
    body += piece;
    if (body.length > 1000) return send(413, 'text/plain', 'too long');
  }
  const recipient = /^\{"recipient":"([0-9a-f]{64})"\}$/.exec(body)?.[1];
  if (!recipient) return send(400, 'text/plain', 'expected {"recipient":"64 hex digits"}');
  return send(200, 'application/json', JSON.stringify(enrol(who, recipient)));
}

http.createServer((request, reply) => {
  answer(request, reply).catch((error) => {
    console.error(`server.mjs: ${error.message}`);
    reply.destroy();
  });
}).listen(Number(port), 'localhost', () => console.error(`http://localhost:${port}`));
