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
/** A problem document; `type` is a name from docs/problems.md. Act on it only if it is `signed`. */
export class Refused extends DtaError {
    /**
     * @param {string} dta
     * @param {{type: string, detail: string, status: number, retry_after?: number}} problem
     * @param {boolean} signed
     */
    constructor(dta: string, problem: {
        type: string;
        detail: string;
        status: number;
        retry_after?: number;
    }, signed: boolean);
    type: string;
    status: number;
    retryAfter: number;
    signed: boolean;
}
