/**
 * A salted mpin_id for a new device, which you keep, and its identity, which is all that D-TAs see.
 * @param {string} user
 * @returns {{mpinId: Buffer, identity: string}}
 */
export function newIdentity(user: string): {
    mpinId: Buffer;
    identity: string;
};
/** Make one and share it. */
export class Client {
    /**
     * @param {string} [config] The path of customer.toml.
     * @param {{agent?: import('node:http').Agent}} [options] An agent of your own, such as one for a proxy.
     */
    constructor(config?: string, { agent }?: {
        agent?: import("node:http").Agent;
    });
    /** @param {string} identity @param {Options} [options] @returns {Promise<Buffer>} */
    clientShare(identity: string, { key, encoding }?: Options): Promise<Buffer>;
    /** @param {Options} [options] @returns {Promise<Buffer>} */
    serverShare({ key, encoding }?: Options): Promise<Buffer>;
    /**
     * Permits for a list of any length, from today (UTC) on. Lower `atOnce` if your policy's max_batch is less.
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
     * Every D-TA is asked even if one fails; after an error, call it again.
     * @param {string} identity
     * @returns {Promise<string>} The first day without a login.
     */
    revoke(identity: string): Promise<string>;
    #private;
}
export type Options = {
    /**
     * A version such as `k2`, or the name of a [together.NAME] table. Needed once several are pinned.
     */
    key?: string | undefined;
    encoding?: "compressed" | "uncompressed" | "milagro" | "miracl" | undefined;
};
export type Permit = {
    identity: string;
    day: string;
    share: Buffer;
};
/**
 * In place of an identity's permits; it names the D-TA.
 */
export type Revoked = {
    identity: string;
    revokedAt: string;
};
export { ConfigError, DtaError, Refused, Unavailable, Unverified } from "./errors.js";
