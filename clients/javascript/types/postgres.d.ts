/** A store for any number of machines. It connects at its first use, and again after a lost connection. */
export class PostgresStore {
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
    /**
     * Closes the connections for good.
     * @returns {Promise<void>}
     */
    close(): Promise<void>;
    #private;
}
/**
 * Runs a statement, and returns its first column.
 */
export type Run = (sql: string, ...values: unknown[]) => Promise<string[]>;
