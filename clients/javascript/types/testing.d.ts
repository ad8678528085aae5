export type Send = (step: 'enrol' | 'permit' | 'challenge' | 'verify', message: object) => Promise<any>;
/**
 * @callback Send Takes a message to the server's method that `step` names. Returns the reply, or throws the refusal.
 * @param {'enrol' | 'permit' | 'challenge' | 'verify'} step
 * @param {object} message
 * @returns {Promise<any>}
 */
/** Sends the same messages as a browser. Get one from `TestDevice.enrol`. */
export declare class TestDevice {
    #private;
    user: string;
    identity: string;
    /** @private @param {import('./browser.js').Kept} kept @param {Send} send */
    private constructor();
    /**
     * Enrols a new device of the user whom the server names.
     * @param {string} pin 4 to 8 digits.
     * @param {Send} send
     */
    static enrol(pin: string, send: Send): Promise<TestDevice>;
    /**
     * Proves the PIN to the server. Unlike a browser's sign-ins, those of a test device may overlap.
     * @param {string} pin
     * @param {Send} [send] By default, the enrolment's `send`.
     * @returns {Promise<any>} The server's reply to `verify`.
     */
    logIn(pin: string, send?: Send): Promise<any>;
    /**
     * Runs a sign-in up to its last step, and returns the message for `verify` without sending it.
     * @param {string} pin @param {Send} [send]
     * @returns {Promise<{login: string, v: string, proof: string, signature: string}>}
     */
    answer(pin: string, send?: Send): Promise<{
        login: string;
        v: string;
        proof: string;
        signature: string;
    }>;
}
/**
 * Returns a `send` that calls a login server without HTTP, and enrols each device as `user`.
 * @param {import('./login.js').LoginServer} logins @param {string} user
 * @returns {Send}
 */
export declare function sendTo(logins: import('./login.js').LoginServer, user: string): Send;
