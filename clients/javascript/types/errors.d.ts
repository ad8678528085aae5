/** customer.toml, or a file that it names, cannot be used. */
export declare class ConfigError extends Error {
    name: string;
}
/** A call to the D-TA named in `dta` failed. */
export declare class DtaError extends Error {
    dta: string;
    /** @param {string} dta @param {string} message */
    constructor(dta: string, message: string);
}
/** No connection, or no answer in time. */
export declare class Unavailable extends DtaError {
}
/** The reply failed verification. None of it was used. */
export declare class Unverified extends DtaError {
}
/** A problem document; `type` is a name from docs/reference/problems.md. Act on it only if it is `signed`. */
export declare class Refused extends DtaError {
    type: string;
    status: number;
    retryAfter: number;
    signed: boolean;
    /** With `revoked`: the future day that the revocation named. */
    requestedFrom: string | undefined;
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
}
/** A login server has refused a device's message. The device may be shown `reason`, `triesLeft` and the message. */
export declare class LoginRefused extends Error {
    reason: "bad-proof" | "bad-signature" | "expired" | "key-changed" | "locked" | "malformed" | "revoked" | "unknown-device" | "wrong-pin";
    triesLeft: number | undefined;
    name: string;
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
    /**
     * @param {'malformed' | 'unknown-device' | 'revoked' | 'expired' | 'bad-signature' | 'bad-proof' | 'wrong-pin' | 'locked' | 'key-changed'} reason
     * @param {string} message
     * @param {number} [triesLeft] Given with `wrong-pin`. At 0 the device is locked.
     */
    constructor(reason: 'malformed' | 'unknown-device' | 'revoked' | 'expired' | 'bad-signature' | 'bad-proof' | 'wrong-pin' | 'locked' | 'key-changed', message: string, triesLeft?: number);
}
/** @param {unknown} error @returns {string} */
export declare function reason(error: unknown): string;
