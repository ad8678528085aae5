// Opens a TLS connection to a D-TA: to whichever address answers, through the proxy that the environment names.
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import net from 'node:net';
import { unescape } from 'node:querystring';
import tls from 'node:tls';

import { reason } from './errors.js';
import { isDistrust } from './tls.js';

/** @import { Endpoint, Pins } from './config.js' */
/** @typedef {{host: string, port: number, fields: Record<string, string>}} Proxy */

/** Common firewall rules refuse a request without this header field. */
export const USER_AGENT = { 'user-agent': 'dta-client' };

/** How long to wait for one address before trying the next. */
const ADDRESS_TIMEOUT_MS = 2000;
/** How long an unused connection is kept. */
const IDLE_MS = 5000;
const PROXY = /^(?:http:\/\/)?(?:([^/?#\s]*)@)?([\w.-]+|\[[0-9a-f:.]+\])(?::(\d{1,5}))?(?:\/\S*)?$/i;

/** A failure that another attempt would meet again. */
export class Final extends Error {}

const USUAL_AGENT = https.globalAgent;

/** `https.globalAgent`, if the program has replaced it or given it CAs. It then makes the connections. */
export function programsAgent() {
  const agent = https.globalAgent;
  return agent !== USUAL_AGENT || agent.constructor !== https.Agent || agent.options.ca ? agent : undefined;
}

/** The connections to one D-TA. A request passes its signal as `dialSignal`, because agents are not given `signal`. */
export class Dialler extends https.Agent {
  #pins;

  /** @param {Pins} pins */
  constructor(pins) {
    super({ keepAlive: true, timeout: IDLE_MS });
    this.#pins = pins;
  }

  /** All connections are alike. Node.js would reuse none, because of `checkServerIdentity`. */
  getName() {
    return 'dta';
  }

  /**
   * @param {https.RequestOptions & {dialSignal?: AbortSignal}} options
   * @param {(error: Error | null, stream: any) => void} [done]
   * @returns {undefined}
   */
  createConnection({ dialSignal = new AbortController().signal }, done) {
    dial(this.#pins, dialSignal).then(
      (stream) => done?.(null, stream),
      (error) => done?.(error, undefined),
    );
  }
}

/** @param {Pins} pins @param {AbortSignal} signal @returns {Promise<tls.TLSSocket>} */
async function dial({ endpoint, tls: options }, signal) {
  const proxy = proxyFor(endpoint);
  const { host, port } = proxy ?? endpoint;

  const tcp = net.connect({ host, port, noDelay: true, autoSelectFamily: true, autoSelectFamilyAttemptTimeout: ADDRESS_TIMEOUT_MS });
  try {
    await once(tcp, 'connect', { signal });
    if (proxy) await tunnel(tcp, proxy, endpoint, signal);
    return await handshake(tcp, { ...options, host: endpoint.host }, signal);
  } catch (error) {
    tcp.destroy();
    if (!proxy || error instanceof Final) throw error;
    throw new Error(`HTTPS_PROXY ${host}:${port}: ${reason(error)}; set NO_PROXY=${endpoint.host} to bypass it`, { cause: error });
  }
}

/**
 * CONNECT (RFC 9110, section 9.3.6). The proxy sees nothing but TLS afterwards.
 * @param {net.Socket} tcp @param {Proxy} proxy @param {Endpoint} endpoint @param {AbortSignal} signal
 */
async function tunnel(tcp, proxy, { shown, port }, signal) {
  const path = `${shown}:${port}`;
  const headers = { host: path, connection: 'keep-alive', ...USER_AGENT, ...proxy.fields };
  const request = http.request({ method: 'CONNECT', path, headers, createConnection: () => tcp });
  // After an abort, closing the socket raises an error that nobody waits for.
  request.on('error', () => {}).end();
  const [{ statusCode }] = await once(request, 'connect', { signal });
  if (statusCode < 200 || statusCode > 299) throw new Error(`the proxy answered ${statusCode}`);
}

/** @param {net.Socket} socket @param {tls.ConnectionOptions} options @param {AbortSignal} signal */
async function handshake(socket, options, signal) {
  const stream = tls.connect({ ...options, socket }).on('error', () => {});
  try {
    await once(stream, 'secureConnect', { signal });
    return stream;
  } catch (error) {
    stream.destroy();
    if (!isDistrust(error)) throw error;
    throw new Final(`the TLS handshake failed: ${reason(error).trim()}; check \`url\` and \`ca_file\` in customer.toml`);
  }
}

/** @param {Endpoint} endpoint @returns {Proxy | undefined} */
function proxyFor(endpoint) {
  const [named, exceptions] = ['https_proxy', 'no_proxy'].map(
    (name) => process.env[name] || process.env[name.toUpperCase()] || '',
  );
  if (!named || exceptions.split(',').some((entry) => exempts(entry.trim().toLowerCase(), endpoint))) return undefined;
  const [, user, host, port = 80] = PROXY.exec(named) ?? [];
  // The value may hold a password.
  if (!host || Number(port) > 65535)
    throw new Error(`HTTPS_PROXY: expected http://HOST:PORT; set NO_PROXY=${endpoint.host} to bypass it`);
  /** @type {Record<string, string>} */
  const fields = {};
  if (user !== undefined) {
    fields['proxy-authorization'] =
      `Basic ${Buffer.from(unescape(user.includes(':') ? user : `${user}:`)).toString('base64')}`;
  }
  return { host: host.replace(/[[\]]/g, ''), port: Number(port), fields };
}

/**
 * Whether this entry of NO_PROXY covers the D-TA (docs/reference/building/clients.md, Proxies and TLS).
 * @param {string} written @param {Endpoint} endpoint
 */
function exempts(written, { host, port }) {
  if (written === '*') return true;
  const entry = net.isIPv6(written) ? written : written.replace(new RegExp(`:${port}$`), '').replace(/^\[|\]$/g, '');
  const family = net.isIP(host);
  if (!family) return entry !== '' && `.${host}`.endsWith(`.${entry.replace(/^\./, '')}`);
  const [type, bits] = family === 4 ? /** @type {const} */ (['ipv4', 32]) : /** @type {const} */ (['ipv6', 128]);
  const [, first = '', prefix = bits] = /^([^/]+)(?:\/(\d+))?$/.exec(entry) ?? [];
  if (net.isIP(first) !== family || Number(prefix) > bits) return false;
  const network = new net.BlockList();
  network.addSubnet(first, Number(prefix), type);
  return network.check(host, type);
}
