export type Store = import('./login.js').Store;
export type Transaction = (work: () => Promise<void>) => PromiseLike<unknown>;
/** The store cannot be reached, or breaks one of its rules. The message is for your log, not for the browser. */
export declare class StoreError extends Error {
    name: string;
}
/**
 * Stops a device's sign-ins in this process if the store has lost the device's last wrong PIN.
 *
 * The attempt count cannot show that, because a right PIN in another process resets it too. So a wrong PIN also raises a
 * count that is never reset.
 *
 * A restored database loses wrong PINs too. But it keeps what the failed check has added, so the next check passes.
 */
export declare class RollbackGuard {
    #private;
    /** @param {Store} store */
    constructor(store: Store);
    /** @param {string} identity */
    noteWrongPin(identity: string): Promise<void>;
    /** @param {string} identity */
    check(identity: string): Promise<void>;
}
/**
 * Throws `StoreError` if the store breaks a rule. It writes only keys that begin with `check:`.
 * @param {Store} store
 * @param {{transaction: Transaction | null}} options What your site wraps a request in. Pass null only if there is no such thing.
 * @returns {Promise<void>}
 */
export declare function checkStore(store: Store, options: {
    transaction: Transaction | null;
}): Promise<void>;
