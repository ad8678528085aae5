// Calls to one D-TA: signs each request, retries where that can help, and verifies the reply's signature.
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';

import { Dialler, Final, programsAgent } from './dial.js';
import { ConfigError, Refused, Unavailable } from './errors.js';
import { send, signRequest, signedPost, verify } from './http.js';
import { ed25519Key, keyid, sha256 } from './keys.js';
import { mpin } from './mpin.js';
import { writeNote } from './notes.js';
import { Seen, SeenLog, certificateMark } from './seen.js';

/** @import { Agent } from 'node:http' */
/** @import { Config, MasterKey, Pins } from './config.js' */

/** @param {Buffer} bytes */
const json = (bytes) => JSON.parse(bytes.toString());

export class Dta {
  /** @type {import('./keys.js').Key | undefined} */
  #responseKey;

  /** @param {Config} config @param {Pins} pins @param {Agent} [agent] */
  constructor(config, pins, agent) {
    this.config = config;
    this.pins = pins;
    this.agent = agent;
    this.dialler = new Dialler(pins);
    this.log = new SeenLog(config.seenDir, pins);
    this.certificate = new Seen(config.seenDir, pins, 'response-key', certificateMark);
  }

  /**
   * Fetches a share or one chunk of permits. The reply is encrypted to a one-time key.
   * @param {string} path @param {MasterKey} key @param {object} body @param {AbortSignal} [signal]
   */
  async issue(path, key, body, signal) {
    const seed = randomBytes(32);
    const recipient = mpin('recipient', seed).toString('hex');
    const { info, enc, ciphertext } = await this.sealed(path, key, { ...body, recipient }, signal);
    const issued = json(mpin('open', seed, info, enc, ciphertext));
    if (issued.part && !this.config.group) {
      throw new ConfigError(
        `D-TA ${this.pins.name}: it is a member of a group, but customer.toml has no [group]; ` +
          'use the file as `dta request split` wrote it',
      );
    }
    return issued;
  }

  /**
   * Fetches a reply that is encrypted to `body.recipient`, and returns what that recipient needs to decrypt it, in hex.
   * @param {string} path @param {MasterKey} key @param {{recipient: string}} body @param {AbortSignal} [signal]
   * @returns {Promise<{info: string, enc: string, ciphertext: string}>}
   */
  async sealed(path, key, body, signal) {
    const { base, reply } = await this.post(path, { ...body, key: key.version }, signal);
    const [{ enc, ciphertext }] = reply.chunks ?? [reply];
    if (!/^[0-9a-f]{64}$/.test(enc) || !/^([0-9a-f]{2})+$/.test(ciphertext)) throw new Error('its reply is not encrypted');

    const info = Buffer.concat([Buffer.from('dta reply v1'), Buffer.from(this.pins.authority, 'hex'), sha256(base)]);
    return { info: info.toString('hex'), enc, ciphertext };
  }

  /** What this D-TA's proofs are bound to, in hex. @param {MasterKey} key */
  proofContext(key) {
    return Buffer.from(`dta share proof v1\n${this.pins.authority}\n${key.version}\n${key.suite}\n`).toString('hex');
  }

  /** @param {string} path @param {object} body @param {AbortSignal} [signal] Ends the call, as the deadline does. */
  post(path, body, signal) {
    return this.#call(() => signedPost(this.pins, this.config.key, path, JSON.stringify(body)), signal);
  }

  /** @param {string} path @param {AbortSignal} [signal] */
  get(path, signal) {
    return this.#call(() => signRequest(this.pins, this.config.key, { method: 'GET', path, fields: {} }), signal);
  }

  /** @param {() => ReturnType<typeof signRequest>} sign @param {AbortSignal} [signal] */
  async #call(sign, signal) {
    const end = performance.now() + this.config.deadlineMs;
    for (let attempt = 1; ; attempt += 1) {
      const limit = new AbortController();
      const abort = () => limit.abort();
      const timer = setTimeout(abort, Math.min(this.config.timeoutMs, end - performance.now()));
      signal?.addEventListener('abort', abort);
      try {
        return await this.#callOnce(sign, limit.signal).finally(() => clearTimeout(timer));
      } catch (error) {
        const waitMs = 1000 * waitAfter(error, attempt);
        if (attempt >= this.config.attempts || performance.now() + waitMs >= end) throw error;
        await sleep(waitMs, undefined, { signal }).catch(() => Promise.reject(error));
      } finally {
        signal?.removeEventListener('abort', abort);
      }
    }
  }

  /**
   * One attempt. All its requests together have time until `signal` is aborted.
   * @param {() => ReturnType<typeof signRequest>} sign @param {AbortSignal} signal
   */
  async #callOnce(sign, signal) {
    let key = this.#responseKey ?? (await this.#fetchResponseKey(signal));
    const before = await this.log.newest();
    const request = sign();
    if (request.note) await writeNote(this.config.seenDir, request.note);
    const reply = await this.#send(request, signal);
    // A D-TA never signs a failure.
    if (!reply.fields.signature || reply.status >= 500) throw this.#unverified(reply);
    // Each unlock creates a new response key.
    if (!reply.fields['signature-input']?.includes(keyid(key))) key = await this.#fetchResponseKey(signal);
    await this.log.compare(before, verify(reply, request, key));
    if (reply.status !== 200) throw new Refused(this.pins.name, json(reply.body), true);
    return { base: request.base, reply: json(reply.body) };
  }

  /** @param {AbortSignal} signal */
  async #fetchResponseKey(signal) {
    const before = await this.certificate.newest();
    const { request, reply } = await this.#askForResponseKey(signal);
    if (!reply.fields.signature || reply.status !== 200) throw this.#unverified(reply);

    const certificate = json(reply.body).response_key;
    this.log.meetResponseKey(await this.certificate.compare(before, JSON.stringify(certificate)));
    const key = ed25519Key(Buffer.from(certificate.statement.public_key, 'hex'));
    verify(reply, request, key);
    this.#responseKey = key;
    return key;
  }

  /**
   * Signs the request: a D-TA that does not issue answers probes with 503, but still lets customers revoke.
   * @param {AbortSignal} signal
   */
  async #askForResponseKey(signal) {
    const unsigned = { method: 'GET', path: '/v1/authority', fields: { 'dta-authority': this.pins.authority } };
    const signed = signRequest(this.pins, this.config.key, unsigned);
    const reply = await this.#send(signed, signal);

    // A refusal must not end the call: a copy of any of the customer's keys can use up this request's allowance.
    if (reply.status >= 400 && reply.status < 500 && problemIn(reply)) {
      const second = await this.#send(unsigned, signal);
      if (second.status === 200) return { request: unsigned, reply: second };
    }
    return { request: signed, reply };
  }

  /** @param {import('./http.js').Request} request @param {AbortSignal} signal */
  #send(request, signal) {
    return send(this.pins, request, signal, this.agent ?? programsAgent() ?? this.dialler);
  }

  /** The error for a reply that anybody may have written. @param {import('./http.js').Reply} reply */
  #unverified(reply) {
    const { name } = this.pins;
    const problem = problemIn(reply);
    if (problem) return new Refused(name, problem, false);
    if (reply.status >= 500 || [408, 429].includes(reply.status)) {
      return new Unavailable(name, `a proxy or load balancer answered with status ${reply.status}`);
    }
    return new Error(`its reply, with status ${reply.status}, is not signed`);
  }
}

/** @param {import('./http.js').Reply} reply */
function problemIn({ status, body }) {
  try {
    const { type, detail, retry_after: wait } = json(body);
    if (!type.startsWith('/problems/') || typeof detail !== 'string') return undefined;
    return { type, detail, status, retry_after: Number.isInteger(wait) && wait < 2 ** 32 ? wait : 0 };
  } catch {
    return undefined;
  }
}

/**
 * Seconds until the next attempt; Infinity if a retry cannot help (docs/specification/api.md, Retries).
 * @param {unknown} error @param {number} attempt
 */
function waitAfter(error, attempt) {
  const backoff = (2 ** Math.min(attempt, 6) * (1 + Math.random())) / 16;
  if (!(error instanceof Refused))
    return error instanceof Unavailable && !(error.cause instanceof Final) ? backoff : Infinity;
  if (error.signed && error.type === 'rate-limited') return backoff + error.retryAfter;
  const passes = error.status >= 500 && !['sealed', 'hsm-unavailable'].includes(error.type);
  return passes ? backoff + Math.min(error.retryAfter, 10) : Infinity;
}
