/** @param {unknown} error @returns {string} */
export function reason(error: unknown): string;
/** customer.toml, or a file that it names, cannot be used. */
export class ConfigError extends Error {
}
/** A call to the D-TA named in `dta` failed. */
export class DtaError extends Error {
    /** @param {string} dta @param {string} message */
    constructor(dta: string, message: string);
    dta: string;
}
/** No connection, or no answer in time. */
export class Unavailable extends DtaError {
}
/** The reply failed verification. None of it was used. */
export class Unverified extends DtaError {
}
/** A problem document; `type` is a name from docs/reference/problems.md. Act on it only if it is `signed`. */
export class Refused extends DtaError {
    /**
     * @param {string} dta
     * @param {{type: string, detail: string, status: number, retry_after?: number, requested_from?: string}} problem
     * @param {boolean} signed
     */
    constructor(dta: string, problem: {
        type: string;
        detail: string;
        status: number;
        retry_after?: number;
        requested_from?: string;
    }, signed: boolean);
    type: string;
    status: number;
    retryAfter: number;
    signed: boolean;
    /** With `revoked`: the future day that the revocation named. */
    requestedFrom: string | undefined;
}
/** A login server has refused a device's message. The device may be shown `reason`, `triesLeft` and the message. */
export class LoginRefused extends Error {
    /**
     * @param {'malformed' | 'unknown-device' | 'revoked' | 'expired' | 'bad-signature' | 'bad-proof' | 'wrong-pin' | 'locked' | 'key-changed'} reason
     * @param {string} message
     * @param {number} [triesLeft] Given with `wrong-pin`. At 0 the device is locked.
     */
    constructor(reason: "malformed" | "unknown-device" | "revoked" | "expired" | "bad-signature" | "bad-proof" | "wrong-pin" | "locked" | "key-changed", message: string, triesLeft?: number);
    /**
     * The device, if it is known.
     * @type {string | undefined}
     */
    identity: string | undefined;
    /**
     * The device's user, if known. Anybody can send a device's identity, so never show this to the sender.
     * @type {string | undefined}
     */
    user: string | undefined;
    reason: "malformed" | "unknown-device" | "revoked" | "expired" | "bad-signature" | "bad-proof" | "wrong-pin" | "locked" | "key-changed";
    triesLeft: number | undefined;
}
