// A store for a login server, in PostgreSQL.
//
// Each call is one transaction on the store's own connections, so no rollback by the site can refund an attempt. The
// Python package uses the same table.
import { isIPv4 } from 'node:net';

import { reason } from './errors.js';
import { StoreError } from './store-check.js';

/** @typedef {(sql: string, ...values: unknown[]) => Promise<string[]>} Run Runs a statement, and returns the values of its rows. */

/** How long a call waits for a connection, a lock or a statement, in milliseconds. */
const TIMEOUT = 10_000;
const CONNECTIONS = 4;
const TLS_ADVICE = 'a remote server must prove its name, so add sslrootcert=FILE to the URL; only sslmode=disable opts out';

// These settings end with the transaction, so they hold behind a pooler too. A stricter isolation level would refuse
// increments that overlap. A `synchronous_commit` that waits for a standby stays as it is.
const BEGIN = `BEGIN ISOLATION LEVEL READ COMMITTED;
  SET LOCAL statement_timeout = ${TIMEOUT};
  SET LOCAL idle_in_transaction_session_timeout = ${TIMEOUT};
  SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'`;
const NOW = 'floor(extract(epoch FROM now()))::bigint';
const IS_LIVE = `(dta_expires IS NULL OR dta_expires > ${NOW})`;
const LOCK_SCHEMA = "SELECT pg_advisory_xact_lock(hashtext('dta-client'))";

// A device's user as its record spells it, up to the first quotation mark. Unlike a cast to JSON, this fails for no value.
// The database maintains the index on it, so the index also has the devices that an earlier release adds.
const USER = `split_part(split_part(value, '"user":', 2), '"', 2)`;
const IS_DEVICE = "substr(key, 1, 7) = 'device:'";

/** A store for any number of machines. It connects at its first use, and again after a lost connection. */
export class PostgresStore {
  #pool;
  #name;
  #table;
  #hasTable = false;
  /** @type {Promise<void> | undefined} */
  #userIndex;
  #isTlsImplied;

  /**
   * @param {{Pool: new (settings: any) => any}} pg The module `pg`. A package that npm has linked could not import yours.
   * @param {string} url
   * @param {{table?: string}} [options]
   */
  constructor(pg, url, { table = 'kept' } = {}) {
    if (typeof pg?.Pool !== 'function') {
      throw new TypeError("pg: expected the driver's module; try: npm install pg, and import pg from 'pg'");
    }
    // With a stray `@` or `/`, the driver would take a part of the password for the host, and name it in errors.
    if (typeof url !== 'string' || !/^postgres(ql)?:\/\/([^@/?#]*@)?[^@\0]*$/.test(url.trim())) {
      throw new TypeError('url: expected postgresql://USER:PASSWORD@HOST/DATABASE, with each part percent-encoded');
    }
    if (typeof table !== 'string' || !/^[a-z_][a-z0-9_]{0,49}$/.test(table)) {
      throw new TypeError('table: expected up to 50 lower-case letters, digits and underscores, and no digit first');
    }

    this.#name = table;
    this.#table = `"${table}"`;
    // Whoever poses as the server learns the password, and can sign in as any user. By default, pg uses no TLS.
    this.#isTlsImplied = impliesTls(url.trim());
    this.#pool = new pg.Pool({
      // The URL overrides `ssl`, and can turn the check off, as with `sslmode=no-verify`. Its last `sslmode` counts.
      connectionString: this.#isTlsImplied ? url.trim().replace(/\?[^#]*ssl[^#]*/, '$&&sslmode=verify-full') : url.trim(),
      ...(this.#isTlsImplied && { ssl: { rejectUnauthorized: true } }),
      max: CONNECTIONS,
      connectionTimeoutMillis: TIMEOUT,
      query_timeout: TIMEOUT,
      allowExitOnIdle: true,
    });

    // Without these listeners, a lost connection would end the process. A call that it affects fails by itself.
    this.#pool.on('error', () => {});
    this.#pool.on('connect', (/** @type {NodeJS.EventEmitter} */ connection) => connection.on('error', () => {}));
  }

  /** @param {string} key @returns {Promise<string | undefined>} */
  async get(key) {
    await this.#requireTable();

    // Six of a sign-in's ten calls are reads. In one message, which takes no parameters, a read is one round trip.
    const { connection, results } = await this.#sendRepeatable(
      (client) => `${BEGIN};
        SELECT value FROM ${this.#table} WHERE key = ${client.escapeLiteral(String(key))} AND ${IS_LIVE};
        COMMIT`,
    ).catch((error) => Promise.reject(this.#storeError(error)));
    connection.release();
    return results.at(-2).rows[0]?.value;
  }

  /** @param {string} key @param {string} value @param {number} [seconds] @returns {Promise<void>} */
  async set(key, value, seconds) {
    const upsert = `INSERT INTO ${this.#table} (key, value, dta_expires) VALUES ($1, $2, ${NOW} + $3)
      ON CONFLICT (key) DO UPDATE SET value = excluded.value, dta_expires = excluded.dta_expires`;
    const expired = `SELECT key FROM ${this.#table} WHERE dta_expires <= ${NOW} ORDER BY dta_expires LIMIT 100`;

    // A call adds one row and drops up to 100, so expired rows cannot pile up.
    await this.#open(async (run) => {
      await run(upsert, key, value, seconds && Math.ceil(seconds));
      await run(`DELETE FROM ${this.#table} WHERE key IN (${expired} FOR UPDATE SKIP LOCKED)`);
    });
  }

  /** @param {string} key @returns {Promise<string | undefined>} */
  async take(key) {
    const deletion = `DELETE FROM ${this.#table} WHERE key = $1 AND ${IS_LIVE} RETURNING value`;
    const [value] = await this.#open((run) => run(deletion, key));
    return value;
  }

  /** @param {string} key @returns {Promise<number>} */
  async increment(key) {
    const upsert = `INSERT INTO ${this.#table} (key, value) VALUES ($1, '1')
      ON CONFLICT (key) DO UPDATE SET value = (${this.#table}.value::bigint + 1)::text RETURNING value`;
    const [count] = await this.#open((run) => run(upsert, key));
    return Number(count);
  }

  /** @param {string} prefix @returns {Promise<string[]>} The keys that begin with `prefix`. */
  scan(prefix) {
    return this.scanValues(prefix, '');
  }

  /** @param {string} prefix @param {string} text @returns {Promise<string[]>} Only those whose value contains `text`. */
  scanValues(prefix, text) {
    const query = `SELECT key FROM ${this.#table} WHERE starts_with(key, $1) AND strpos(value, $2) > 0 AND ${IS_LIVE}`;
    return this.#open((run) => run(query, prefix, text));
  }

  /** For `LoginServer`. @param {string[]} keys @returns {Promise<Map<string, string>>} */
  async getMany(keys) {
    const query = `SELECT key, value FROM ${this.#table} WHERE key = ANY ($1::text[]) AND ${IS_LIVE}`;
    const cells = await this.#open((run) => run(query, keys));

    const values = new Map();
    for (let at = 0; at < cells.length; at += 2) values.set(cells[at], cells[at + 1]);
    return values;
  }

  /** For `LoginServer`: sets keys that do not expire, in one commit. @param {Map<string, string>} values @returns {Promise<void>} */
  async setMany(values) {
    if (!values.size) return;

    // Two batches that locked their rows in different orders could deadlock.
    const keys = [...values.keys()].sort();
    const upsert = `INSERT INTO ${this.#table} (key, value) SELECT * FROM unnest($1::text[], $2::text[])
      ON CONFLICT (key) DO UPDATE SET value = excluded.value, dta_expires = NULL`;
    await this.#open((run) => run(upsert, keys, keys.map((key) => values.get(key))));
  }

  /**
   * For `LoginServer`: at least the keys of the devices whose user is this JSON string.
   * @param {string} spelling @returns {Promise<string[]>}
   */
  async deviceCandidates(spelling) {
    await (this.#userIndex ??= this.#makeUserIndex());
    const query = `SELECT key FROM ${this.#table} WHERE ${IS_DEVICE} AND ${USER} = $1 AND ${IS_LIVE}`;
    return this.#open((run) => run(query, spelling.split('"')[1]));
  }

  /**
   * Closes the connections for good.
   * @returns {Promise<void>}
   */
  close() {
    return this.#pool.end();
  }

  /** @template T @param {(run: Run) => Promise<T>} work */
  async #open(work) {
    await this.#requireTable();
    return this.#transaction(work);
  }

  async #requireTable() {
    if (this.#hasTable) return;
    await this.#transaction((run) => this.#makeTable(run));
    this.#hasTable = true;
  }

  /**
   * Creates the table, or adds a column to one that a site made. A complete table needs no right to do either.
   * @param {Run} run
   */
  async #makeTable(run) {
    // Workers that start together get past this line one after the other.
    await run(LOCK_SCHEMA);

    const columns = await run('SELECT attname FROM pg_attribute WHERE attrelid = to_regclass($1)', this.#table);
    if (columns.length === 0) {
      await run(`CREATE TABLE ${this.#table} (key text PRIMARY KEY, value text NOT NULL)`);
    } else if (!columns.includes('key') || !columns.includes('value')) {
      throw new Error('it lacks the column key or value; give the store another table');
    }

    if (!columns.includes('dta_expires')) {
      await run(`ALTER TABLE ${this.#table} ADD COLUMN dta_expires bigint`);
      await run(`CREATE INDEX ${this.#name}_dta_expires ON ${this.#table} (dta_expires)`);
    }
  }

  /** A search is right without the index, so a role that may not create it gets only a warning. */
  async #makeUserIndex() {
    const index = `${this.#name}_dta_user`;
    try {
      await this.#open(async (run) => {
        await run(LOCK_SCHEMA);
        const [found] = await run('SELECT to_regclass($1)', index);
        if (!found) await run(`CREATE INDEX ${index} ON ${this.#table} USING hash (${USER}) WHERE ${IS_DEVICE}`);
      });
    } catch (error) {
      process.emitWarning(`listing a user's devices may read the whole table, for lack of the index ${index}: ${reason(error)}`);
    }
  }

  /** @template T @param {(run: Run) => Promise<T>} work */
  async #transaction(work) {
    /** @type {any} */
    let connection;
    /** @type {Run} */
    const run = async (text, ...values) => (await connection.query({ text, values, rowMode: 'array' })).rows.flat();

    try {
      ({ connection } = await this.#sendRepeatable(() => BEGIN));
      const result = await work(run);
      await run('COMMIT');
      connection.release();
      return result;
    } catch (error) {
      connection?.release(true);
      throw this.#storeError(error);
    }
  }

  /** The driver's error may hold the URL, and its details may quote a row. @param {unknown} error */
  #storeError(error) {
    const advice = this.#isTlsImplied && /SSL|certificate/.test(reason(error)) ? `; ${TLS_ADVICE}` : '';
    return new StoreError(`PostgreSQL, table ${this.#name}: ${reason(error)}${advice}`);
  }

  /**
   * Takes a connection, and sends a transaction's first statements on it. The caller releases the connection.
   * @param {(connection: any) => string} message
   */
  async #sendRepeatable(message) {
    // A full pooler holds the statements back, so the wait for their answer is part of the wait for a connection.
    const deadline = performance.now() + TIMEOUT;

    // After the server's restart, every idle connection is dead. Only BEGIN or a read is repeated, so no try counts twice.
    for (let failures = 0; ; failures++) {
      const connection = await this.#pool.connect();
      try {
        const query = { text: message(connection), query_timeout: Math.max(1, deadline - performance.now()) };
        return { connection, results: await connection.query(query) };
      } catch (error) {
        connection.release(true);
        if (/read timeout/.test(reason(error))) throw new Error(`no answer within ${TIMEOUT / 1000} seconds`, { cause: error });
        if (failures === CONNECTIONS) throw error;
      }
    }
  }
}

/**
 * Whether `sslmode` is not `disable`, and the server is behind neither a Unix socket nor loopback.
 * @param {string} url
 */
function impliesTls(url) {
  const [, written = '', query = ''] = /\/\/(?:[^@]*@)?(\[[^\]]*\]|[^:/?#]*)[^?#]*([^#]*)/.exec(url) ?? [];
  const given = Object.fromEntries(new URLSearchParams(query));
  const host = given.host || written || process.env.PGHOST || 'localhost';
  const isLocal = /^(\/|%2f|localhost$|\[?::1\]?$)/i.test(host) || (isIPv4(host) && host.startsWith('127.'));
  return (given.sslmode || process.env.PGSSLMODE) !== 'disable' && !isLocal;
}
