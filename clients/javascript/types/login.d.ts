export type Store = {
    get: (key: string) => Stored | Promise<Stored>;
    /**
     * After `seconds`, the store may drop the key.
     */
    set: (key: string, value: string, seconds?: number) => unknown;
    /**
     * Deletes the key, and returns the value that it had.
     */
    take: (key: string) => Stored | Promise<Stored>;
    /**
     * Adds 1, durably, and returns the sum. A new key gives 1.
     */
    increment: (key: string) => number | Promise<number>;
    /**
     * Returns the
     * keys with that prefix, for `renewPermits` and `devices`.
     */
    scan?: (prefix: string) => Iterable<string> | AsyncIterable<string> | Promise<Iterable<string>>;
    /**
     * Returns only those
     * whose value contains `text`. It makes `devices` faster.
     */
    scanValues?: (prefix: string, text: string) => Iterable<string> | Promise<Iterable<string>>;
};
export type Stored = string | null | undefined;
export type Device = {
    user: string;
    identity: string;
};
export type RevokeOptions = {
    onLacking?: (dta: string, reason: string) => void;
};
export type Enrolled = Device & {
    public_key: string;
    key?: string;
    enrolled_at?: number;
};
export type Issued = {
    permits: string[];
    revokedFrom: number;
};
export type Limits = {
    days: number;
    atOnce: number;
};
export type LoginKey = {
    /**
     * The commitment to the whole secret, which a split does not change.
     */
    name: string;
    serverShare: {
        fetch(): Promise<Buffer>;
        get(): Promise<Buffer>;
    };
    sealedShares: (identity: string, recipient: string) => Promise<object>;
    permits: (identities: string[], firstDay: number, limits: Limits) => Promise<Record<string, Issued>>;
};
export type Issuer = {
    /**
     * New devices get the first.
     */
    keys: LoginKey[];
    limits: () => Promise<Limits>;
    revoke: (identity: string, options?: RevokeOptions) => Promise<string>;
};
/**
 * Get one from `Client.loginServer`. Each of the first four methods takes the browser's message of the same name, as
 * parsed JSON, and throws `LoginRefused` if the message is refused.
 */
export declare class LoginServer {
    #private;
    /** @param {Store} store @param {Issuer} issuer */
    constructor(store: Store, issuer: Issuer);
    /**
     * Makes the sender a device of `user`. Call it only when you know that the sender is that user.
     * @param {string} user @param {unknown} message
     * @returns {Promise<Device & {shares: object}>} The reply for the browser. Keep `identity` to revoke it, but never `shares`.
     */
    enrol(user: string, message: unknown): Promise<Device & {
        shares: object;
    }>;
    /**
     * The first step of a sign-in. The D-TAs are asked once a day for each device.
     * @param {unknown} message
     * @returns {Promise<{day: number, permit: string}>} The reply for the browser.
     */
    permit(message: unknown): Promise<{
        day: number;
        permit: string;
    }>;
    /**
     * The second step of a sign-in.
     * @param {unknown} message
     * @returns {Promise<{login: string, y: string}>} The reply for the browser.
     */
    challenge(message: unknown): Promise<{
        login: string;
        y: string;
    }>;
    /**
     * The last step of a sign-in. It returns only if the PIN is right.
     * @param {unknown} message
     * @returns {Promise<Device>} Who has signed in.
     */
    verify(message: unknown): Promise<Device>;
    /**
     * Lists the user's devices, oldest first. Your store needs the method `scan`.
     * @param {string} user
     * @returns {Promise<(Device & {enrolledAt: Date | null})[]>} The time is null for a device that 0.7.0 or an earlier
     *   release enrolled.
     */
    devices(user: string): Promise<(Device & {
        enrolledAt: Date | null;
    })[]>;
    /**
     * Ends the device's sign-ins at once, and then revokes it at the D-TAs. After an error, call it again.
     * @param {string} identity @param {RevokeOptions} [options] As for `Client.revoke`.
     */
    revoke(identity: string, options?: RevokeOptions): Promise<void>;
    /**
     * Fetches every device's permits as far ahead as the D-TAs allow. Call it soon after each midnight UTC.
     * After an error, call it again.
     * @param {Iterable<string> | AsyncIterable<string>} [identities] Needed if your store has no method `scan`.
     * @returns {Promise<{renewed: number, revoked: string[], skipped: number}>} How many devices have their permits, which
     *   ones a D-TA has revoked, and how many this server does not serve.
     */
    renewPermits(identities?: Iterable<string> | AsyncIterable<string>): Promise<{
        renewed: number;
        revoked: string[];
        skipped: number;
    }>;
    /**
     * Records that the devices which 0.6.0 enrolled have this server's `key`. Call it before you change keys.
     * Only the first call on a store counts.
     * @returns {Promise<boolean>} False if that call has named another key.
     */
    nameKey(): Promise<boolean>;
    /**
     * Whether the device must enrol again to get the key that new devices get.
     * @param {string} identity
     * @returns {Promise<boolean>}
     */
    hasOtherKey(identity: string): Promise<boolean>;
}
