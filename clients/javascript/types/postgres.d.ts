export type Run = (sql: string, ...values: unknown[]) => Promise<string[]>;
/** A store for any number of machines. It connects at its first use, and again after a lost connection. */
export declare class PostgresStore {
    #private;
    /**
     * @param {{Pool: new (settings: any) => any}} pg The module `pg`. A package that npm has linked could not import yours.
     * @param {string} url
     * @param {{table?: string}} [options]
     */
    constructor(pg: {
        Pool: new (settings: any) => any;
    }, url: string, { table }?: {
        table?: string;
    });
    /** @param {string} key @returns {Promise<string | undefined>} */
    get(key: string): Promise<string | undefined>;
    /** @param {string} key @param {string} value @param {number} [seconds] @returns {Promise<void>} */
    set(key: string, value: string, seconds?: number): Promise<void>;
    /** @param {string} key @returns {Promise<string | undefined>} */
    take(key: string): Promise<string | undefined>;
    /** @param {string} key @returns {Promise<number>} */
    increment(key: string): Promise<number>;
    /** @param {string} prefix @returns {Promise<string[]>} The keys that begin with `prefix`. */
    scan(prefix: string): Promise<string[]>;
    /** @param {string} prefix @param {string} text @returns {Promise<string[]>} Only those whose value contains `text`. */
    scanValues(prefix: string, text: string): Promise<string[]>;
    /** For `LoginServer`. @param {string[]} keys @returns {Promise<Map<string, string>>} */
    getMany(keys: string[]): Promise<Map<string, string>>;
    /** For `LoginServer`: sets keys that do not expire, in one commit. @param {Map<string, string>} values @returns {Promise<void>} */
    setMany(values: Map<string, string>): Promise<void>;
    /**
     * For `LoginServer`: at least the keys of the devices whose user is this JSON string.
     * @param {string} spelling @returns {Promise<string[]>}
     */
    deviceCandidates(spelling: string): Promise<string[]>;
    /**
     * Closes the connections for good.
     * @returns {Promise<void>}
     */
    close(): Promise<void>;
}
