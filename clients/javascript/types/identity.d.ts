/**
 * Creates a salted mpin_id for a new device, and its identity. Keep the mpin_id; D-TAs see only the identity.
 * @param {string} user
 * @returns {{mpinId: Buffer, identity: string}}
 */
export declare function newIdentity(user: string): {
    mpinId: Buffer;
    identity: string;
};
/** @param {string} identity */
export declare function checked(identity: string): string;
