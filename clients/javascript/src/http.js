// One HTTPS request, and the two signature profiles of RFC 9421 (docs/specification/api.md).
import { randomBytes } from 'node:crypto';
import https from 'node:https';

import { Final, USER_AGENT } from './dial.js';
import { Unavailable, reason } from './errors.js';
import { algorithm, hasSigned, keyid, sha256, sign } from './keys.js';

/** @import { Agent, IncomingHttpHeaders, IncomingMessage } from 'node:http' */
/** @import { Pins } from './config.js' */
/** @import { Key } from './keys.js' */
/** @import { Note } from './notes.js' */
/** @typedef {{method: string, path: string, fields: Record<string, string>, body?: string}} Request */
/** @typedef {{status: number, fields: IncomingHttpHeaders, body: Buffer}} Reply */

const LONGEST_REPLY = 1 << 20;

const unixSeconds = () => Math.floor(Date.now() / 1000);

/** @param {string | Buffer} body */
const digest = (body) => `sha-256=:${sha256(body).toString('base64')}:`;

/** @param {string | string[] | undefined} field */
const betweenColons = (field) => Buffer.from(String(field).split(':')[1] ?? '', 'base64');

/** @param {[string, unknown][]} covered @param {string} parameters */
function signatureBase(covered, parameters) {
  const input = `(${covered.map(([name]) => name).join(' ')})${parameters}`;
  return { input, base: [...covered, ['"@signature-params"', input]].map((line) => line.join(': ')).join('\n') };
}

/**
 * @param {Pins} pins @param {Key} key @param {string} path @param {string} body
 * @returns {Request & {base: string, note?: Note}}
 */
export function signedPost(pins, key, path, body) {
  const content = { 'content-digest': digest(body), 'content-type': 'application/json' };
  const request = signRequest(pins, key, { method: 'POST', path, fields: content, body });
  // `prefer` asks for the cheaper proof, if the body asks for one. A D-TA without it ignores this.
  return { ...request, fields: { ...request.fields, prefer: 'proof=2' } };
}

/**
 * @param {Pins} pins @param {Key} key @param {Request} request
 * @returns {Request & {base: string, note?: Note}}
 */
export function signRequest(pins, key, request) {
  const { method, path } = request;
  const covered = { ...request.fields, 'dta-authority': pins.authority };
  const values = { '@method': method, '@authority': pins.endpoint.signed, '@path': path, '@query': '?', ...covered };
  const now = unixSeconds();
  const nonce = randomBytes(16).toString('base64url');
  const note = { authority: pins.authority, keyid: keyid(key), nonce, expires: now + 60, path };
  const { input, base } = signatureBase(
    Object.entries(values).map(([name, value]) => [`"${name}"`, value]),
    `;created=${now};expires=${note.expires};nonce="${nonce}";keyid="${note.keyid}";alg="${algorithm(key)}";tag="dta-v1"`,
  );
  const signature = `dta=:${sign(key, base).toString('base64')}:`;
  const fields = { ...covered, 'signature-input': `dta=${input}`, signature };

  // Permits are too many, so the log shows them only as counts.
  const isNoted = method === 'POST' && path !== '/v1/time-permits';
  return { ...request, fields, base, note: isNoted ? note : undefined };
}

/**
 * Checks that `key` signed this reply to this request, and returns the reply's checkpoint.
 * @param {Reply} reply @param {Request} request @param {Key} key
 * @returns {string}
 */
export function verify({ status, fields, body }, request, key) {
  /** @type {[string, unknown][]} */
  const covered = [
    ['"@status"', status],
    ['"content-digest"', digest(body)],
    ['"content-type"', fields['content-type']],
    ['"dta-checkpoint"', fields['dta-checkpoint']],
    ['"@method";req', request.method],
    ['"@path";req', request.path],
  ];
  if (request.fields.signature) covered.push(['"signature";req', request.fields.signature]);
  const created = Number(/;created=(\d+)/.exec(String(fields['signature-input']))?.[1] ?? 0);
  const parameters = `;created=${created};keyid="${keyid(key)}";alg="ed25519";tag="dta-v1-response"`;
  if (!hasSigned(key, signatureBase(covered, parameters).base, betweenColons(fields.signature))) {
    throw new Error('the signature of its reply is invalid');
  }
  const ahead = unixSeconds() - created;
  if (Math.abs(ahead) > 65) {
    throw new Error(`this machine's clock is ${Math.abs(ahead)} s ${ahead > 0 ? 'ahead of' : 'behind'} the D-TA's`);
  }
  return betweenColons(fields['dta-checkpoint']).toString();
}

/**
 * Gives up when `signal` is aborted.
 * @param {Pins} pins @param {Request} request @param {AbortSignal} signal @param {Agent} agent
 * @returns {Promise<Reply>}
 */
export async function send({ name, endpoint, tls }, { method, path, fields, body }, signal, agent) {
  const { host, port, signed } = endpoint;
  const options = {
    ...tls,
    host,
    port,
    method,
    path,
    headers: { host: signed, ...USER_AGENT, ...fields },
    agent,
    signal,
    dialSignal: signal,
  };
  try {
    signal.throwIfAborted();
    /** @type {IncomingMessage} */
    const response = await new Promise((resolve, reject) => {
      // A request that has no connection yet reports its abort only once it gets one.
      signal.addEventListener('abort', reject);
      https.request(options, resolve).on('error', reject).end(body);
    });
    const pieces = [];
    let length = 0;
    for await (const piece of response) {
      length += piece.length;
      if (length > LONGEST_REPLY) throw new Final(`the reply is longer than ${LONGEST_REPLY} bytes`);
      pieces.push(piece);
    }
    // A body without a length ends with its connection, also when the abort closed that.
    signal.throwIfAborted();
    return { status: response.statusCode ?? 0, fields: response.headers, body: Buffer.concat(pieces) };
  } catch (error) {
    const failure = new Unavailable(name, `no answer from ${signed}: ${signal.aborted ? 'timed out' : reason(error)}`);
    throw Object.assign(failure, { cause: signal.aborted ? signal.reason : error });
  }
}
