// TLS 1.3 to D-TAs. OpenSSL verifies; docs/reference/building/clients.md says where that differs from `dta request`.
import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';

import { pemBlocks } from './keys.js';

/** @import { ConnectionOptions } from 'node:tls' */

/**
 * The certificates of a `ca_file`, as the option `ca` takes them.
 * @param {Buffer} file
 * @returns {string[]}
 */
export function trustAnchors(file) {
  const blocks = pemBlocks(file).filter(({ label }) => label === 'CERTIFICATE');
  if (!blocks.length) throw new Error('expected at least one PEM certificate');

  // `allowPartialTrustChain` would also let a chain end at a server's certificate without its issuer.
  return blocks
    .map(({ content }) => new X509Certificate(content))
    .filter(({ ca, issuer, subject }) => ca || issuer === subject)
    .map(String);
}

/**
 * @param {string} host @param {string[] | undefined} ca
 * @returns {ConnectionOptions}
 */
export function tlsOptions(host, ca) {
  const name = host.replace(/\.$/, '');
  return {
    ca,
    // A chain may end at an issuing CA of `ca_file`.
    allowPartialTrustChain: ca !== undefined,
    minVersion: 'TLSv1.3',
    // Without this, NODE_TLS_REJECT_UNAUTHORIZED=0 would turn verification off.
    rejectUnauthorized: true,
    servername: isIP(name) ? '' : name,
    checkServerIdentity: (_, { raw }) => refusal(new X509Certificate(raw), name),
  };
}

/**
 * Whether the peer's certificate or protocol was refused, and would be refused again. Other failures are the system's.
 * @param {unknown} error An error of the handshake.
 */
export const isDistrust = (error) =>
  !/^E[A-Z]+$|^ABORT_ERR$/.test(Object(error).code ?? '') || /:SSL routines:/.test(String(error));

/**
 * Node.js itself would also accept the name as a common name, or under a wildcard such as `d*.example.com`.
 * @param {X509Certificate} certificate @param {string} name
 */
function refusal(certificate, name) {
  const isNamed = isIP(name)
    ? certificate.checkIP(name)
    : certificate.checkHost(name, { subject: 'never', partialWildcards: false });
  return isNamed ? undefined : new Error(`its certificate is not valid for ${name}`);
}
