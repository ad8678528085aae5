export type Device = {
    user: string;
    identity: string;
};
export type Kept = Device & {
    token: string;
    signer: CryptoKey;
};
export type Send = (step: 'enrol' | 'permit' | 'challenge' | 'verify', message: object) => Promise<any>;
/** @typedef {{user: string, identity: string}} Device */
/** @typedef {Device & {token: string, signer: CryptoKey}} Kept */
/**
 * @callback Send Takes a message to the server's method that `step` names. Returns the reply, or throws the refusal.
 * @param {'enrol' | 'permit' | 'challenge' | 'verify'} step
 * @param {object} message
 * @returns {Promise<any>}
 */
/**
 * Makes this browser a device of the user whom the server names. Checks each D-TA's share, and takes the PIN out.
 * It also asks the browser for persistent storage, but does not wait for the answer.
 * @param {string} pin 4 to 8 digits.
 * @param {Send} send
 * @returns {Promise<Device>}
 */
export declare function enrol(pin: string, send: Send): Promise<Device>;
/**
 * Proves the PIN to the server. The sign-ins of one device take turns, even across tabs, so give `send` a time-out.
 * No refusal deletes the device.
 * @param {Device} device @param {string} pin @param {Send} send
 * @returns {Promise<any>} The server's reply to `verify`.
 */
export declare function logIn({ identity }: Device, pin: string, send: Send): Promise<any>;
/**
 * The devices that this browser has for this site.
 * @returns {Promise<Device[]>}
 */
export declare function devices(): Promise<Device[]>;
/**
 * Deletes a device from this browser. Only the server can revoke it.
 * @param {Device} device
 */
export declare function forget({ identity }: Device): Promise<void>;
/**
 * Runs an enrolment, and returns what the device keeps.
 * @internal Exported for testing.js, and no part of the API.
 * @param {string} pin @param {Send} send
 * @returns {Promise<Kept>}
 */
export declare function _newDevice(pin: string, send: Send, compute?: typeof inWasm): Promise<Kept>;
/**
 * Fetches a permit and a challenge, and returns the message for `verify`.
 * @internal Exported for testing.js, and no part of the API.
 * @param {Kept} device @param {string} pin @param {Send} send
 */
export declare function _answer({ identity, token, signer }: Kept, pin: string, send: Send, compute?: typeof inWasm): Promise<{
    login: any;
    v: string;
    proof: string;
    signature: string;
}>;
/**
 * Runs one request to login/page/src/lib.rs in fresh memory, which is wiped afterwards.
 * @param {object} request
 */
declare function inWasm(request: object): Promise<string>;
export {};
