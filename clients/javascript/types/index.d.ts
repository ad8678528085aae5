import { LoginServer } from './login.js';
export { ConfigError, DtaError, LoginRefused, Refused, Unavailable, Unverified } from './errors.js';
export { newIdentity } from './identity.js';
export { PostgresStore } from './postgres.js';
export { checkStore, StoreError } from './store-check.js';
export { LoginServer };
export type Options = {
    /**
     * A version such as `k2`, or the name of a [together.NAME] table. By default the oldest pinned key.
     */
    key?: string;
    encoding?: 'compressed' | 'uncompressed' | 'milagro' | 'miracl';
};
export type SigningKey = string | Uint8Array;
export type Store = import('./login.js').Store;
export type Permit = {
    identity: string;
    day: string;
    share: Buffer;
};
export type Revoked = {
    identity: string;
    /**
     * The name of the D-TA.
     */
    revokedAt: string;
    /**
     * The future day that the revocation named. An immediate revocation has none.
     */
    requestedFrom?: string;
};
/** Create one client and share it. */
export declare class Client {
    #private;
    /**
     * @param {string} [config] The path of customer.toml.
     * @param {object} [options]
     * @param {import('node:http').Agent} [options.agent] An agent of your own. With one, HTTPS_PROXY is ignored.
     * @param {SigningKey} [options.signingKey] The content of a key file. With it, `key_file` is not read.
     */
    constructor(config?: string, { agent, signingKey }?: {
        agent?: import('node:http').Agent;
        signingKey?: SigningKey;
    });
    /** @param {string} identity @param {Options} [options] @returns {Promise<Buffer>} */
    clientShare(identity: string, { key, encoding }?: Options): Promise<Buffer>;
    /** @param {Options} [options] @returns {Promise<Buffer>} */
    serverShare({ key, encoding }?: Options): Promise<Buffer>;
    /**
     * Fetches permits for a list of any length, starting today (UTC). Keep `atOnce` within your policy's max_batch.
     * @param {Iterable<string>} identities
     * @param {Options & {firstDay?: string, days?: number, atOnce?: number}} [options] `firstDay` is YYYY-MM-DD.
     * @returns {AsyncGenerator<Permit | Revoked>}
     */
    timePermits(identities: Iterable<string>, { firstDay, days, key, encoding, atOnce }?: Options & {
        firstDay?: string;
        days?: number;
        atOnce?: number;
    }): AsyncGenerator<Permit | Revoked>;
    /**
     * Revokes the identity at every D-TA, even if one of them fails. After an error, call it again.
     * In a group it succeeds once no t parties would give a permit.
     * @param {string} identity
     * @param {{onLacking?: (dta: string, reason: string) => void}} [options] `onLacking` is called for each member of a
     *   group that has not confirmed the revocation.
     * @returns {Promise<string>} The first day on which the device cannot sign in.
     */
    revoke(identity: string, { onLacking }?: {
        onLacking?: (dta: string, reason: string) => void;
    }): Promise<string>;
    /**
     * The members of a group whose last call failed, or that are behind with one, each with the reason.
     * A call succeeds without them, so this is where they are named. Waits a moment for their answers.
     * @returns {Promise<Map<string, string>>}
     */
    troubles(): Promise<Map<string, string>>;
    /**
     * Fetches the server share, and returns the server's side of a sign-in with `dta-client/browser`.
     * @param {Store} store Keeps devices, attempt counters and challenges.
     * @param {object} [options]
     * @param {string} [options.key] The key that new devices get. By default the oldest pinned key.
     * @param {string[]} [options.otherKeys] During a rotation, the devices under these keys can sign in too.
     * @param {boolean} [options.wait] With `false` the call returns even if a D-TA is down, and sign-ins throw `Unavailable`
     *   until it is back.
     * @param {boolean} [options.fetchShare] With `false` only a sign-in fetches the share. That suits a job that renews
     *   permits or revokes.
     * @returns {Promise<LoginServer>}
     */
    loginServer(store: Store, { key, otherKeys, wait, fetchShare }?: {
        key?: string;
        otherKeys?: string[];
        wait?: boolean;
        fetchShare?: boolean;
    }): Promise<LoginServer>;
}
