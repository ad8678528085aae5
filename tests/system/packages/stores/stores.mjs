// The JavaScript package's store, and its check of other stores. This runs after stores.py, on the same database.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer, Socket } from 'node:net';
import { test } from 'node:test';
import { inspect } from 'node:util';

import { checkStore, PostgresStore } from 'dta-client';
import pg from 'pg';

import { RollbackGuard } from './node_modules/dta-client/src/store-check.js';

const url = String(process.env.DATABASE_URL);
const site = new pg.Pool({ connectionString: url, max: 1, idleTimeoutMillis: 0, allowExitOnIdle: true });
site.on('error', () => {});

/** @param {string} text @param {string[]} values */
const sql = async (text, ...values) => (await site.query({ text, values, rowMode: 'array' })).rows.flat();

/** @param {() => Promise<unknown>} work */
async function transaction(work) {
  await sql('BEGIN');
  await work().finally(() => sql('ROLLBACK'));
}

/** @type {import('dta-client').Store} */
const onTheSitesConnection = {
  get: async (key) => (await sql('SELECT value FROM own WHERE key = $1', key))[0],
  set: (key, value) => sql('INSERT INTO own VALUES ($1, $2) ON CONFLICT (key) DO UPDATE SET value = $2', key, value),
  take: async (key) => (await sql('DELETE FROM own WHERE key = $1 RETURNING value', key))[0],
  async increment(key) {
    const add = 'ON CONFLICT (key) DO UPDATE SET value = own.value::int + 1';
    return (await sql(`INSERT INTO own VALUES ($1, 1) ${add} RETURNING value::int`, key))[0];
  },
};

/** @param {string} table */
const open = (table) => new PostgresStore(pg, url, { table });

test('a lost connection costs no call and no try, whether or not the pool has noticed', async () => {
  const store = open('restarted');
  await store.increment('count');

  // While this process waits for the other one, it cannot notice.
  const script = `new (require('pg').Pool)({ connectionString: process.env.DATABASE_URL, allowExitOnIdle: true })
    .query('SELECT * FROM end_other_connections')`;
  execFileSync('node', ['--eval', script]);
  assert.equal(await store.increment('count'), 2);

  assert.notDeepEqual(await sql('SELECT * FROM end_other_connections'), []);
  assert.equal(await store.increment('count'), 3);

  execFileSync('node', ['--eval', script]);
  assert.equal(await store.get('count'), '3');
});

test('the store passes the check, which leaves nothing, and a complete table needs no owner', async () => {
  const store = open('checked');
  await checkStore(store, { transaction });

  await sql('GRANT SELECT, INSERT, UPDATE, DELETE ON checked TO guest');
  assert.deepEqual(await new PostgresStore(pg, url.replace('dta@', 'guest@'), { table: 'checked' }).scan(''), []);
});

test('expired keys are hidden and then dropped', async () => {
  const store = open('expiring');
  for (const [key, seconds] of Object.entries({ a_old: 1000, a_new: 9000, ab: 1000 })) await store.set(key, 'value', seconds);
  await store.set('ab', 'value');
  await store.increment('count');
  await sql('UPDATE expiring SET dta_expires = dta_expires - 1000');

  assert.equal(await store.get('a_old'), undefined);
  assert.equal(await store.take('a_old'), undefined);
  assert.deepEqual(await store.scan('a_'), ['a_new']);

  await store.set('a_new', 'value', 9000);
  assert.deepEqual(await sql('SELECT key FROM expiring ORDER BY key'), ['a_new', 'ab', 'count']);
});

test('a search takes its text literally', async () => {
  const store = open('searched');
  for (const [key, value] of Object.entries({ 'a:1': '"100%_\\ë"', 'a:2': '"100 a\\ë"', 'b:1': '100%_\\ë' })) await store.set(key, value);
  assert.deepEqual(await store.scanValues('a:', '100%_\\ë'), ['a:1']);
});

test('a read takes one round trip, and takes its key literally', async (context) => {
  const store = open('read');
  const keys = ["'", '\\', "\\'; SELECT '", "' OR true --", '$1', 'Zoë'];
  for (const key of keys) {
    assert.equal(await store.get(key), undefined);
    await store.set(key, `of ${key}`);
  }

  const { mock } = context.mock.method(pg.Client.prototype, 'query');
  for (const key of keys) assert.equal(await store.get(key), `of ${key}`);
  assert.equal(mock.callCount(), keys.length);

  await assert.rejects(store.get("'\0"), /StoreError: PostgreSQL, table read: invalid/);
});

test('a batch is one commit, and replaces values and their expiry', async () => {
  const store = open('batched');
  await store.set('a', 'old', 1000);
  const values = new Map(Object.entries({ b: '{"Zoë", \\}', a: 'NULL' }));
  await store.setMany(values);

  assert.deepEqual(await sql('SELECT count(DISTINCT xmin::text)::int, count(dta_expires)::int FROM batched'), [1, 0]);
  assert.deepEqual(await store.getMany(['a', 'unknown', 'b']), values);
});

test("a user's devices are found by an index, also those that an earlier release adds", async (context) => {
  const store = open('indexed');
  assert.deepEqual(await store.deviceCandidates('"7"'), []);
  await sql(`INSERT INTO indexed SELECT 'device:' || n, '{"user": "' || n || '"}' FROM generate_series(1, 2000) n`);
  await sql('ANALYZE indexed');

  const { mock } = context.mock.method(pg.Client.prototype, 'query');
  assert.deepEqual(await store.deviceCandidates('"7"'), ['device:7']);
  const [{ text, values }] = mock.calls[1].arguments;
  assert.match(String(await sql(`EXPLAIN ${text}`, ...values)), /indexed_dta_user.*Index Cond/);

  // Either package uses the index that the other has created.
  const indexes = await sql("SELECT DISTINCT split_part(indexdef, 'USING', 2) FROM pg_indexes WHERE indexname LIKE '%dta_user'");
  assert.equal(indexes.length, 1);
});

test('a server that holds a call back is given up after one wait', async (context) => {
  const store = new PostgresStore(pg, `${url}${url.includes('?') ? '&' : '?'}application_name=stalled`, { table: 'held' });
  await store.increment('count');

  // To the store, this is a pooler that has no free connection. A second attempt would get another one, and succeed.
  const [server] = await sql("SELECT pid FROM pg_stat_activity WHERE application_name = 'stalled'");
  process.kill(server, 'SIGSTOP');
  context.after(() => process.kill(server, 'SIGCONT'));
  await assert.rejects(store.increment('count'), /StoreError: .* no answer within 10 seconds/);
  assert.equal(await store.increment('count'), 2);
});

test('workers make the table at once', async () => {
  const stores = Array.from({ length: 6 }, () => open('raced'));
  const counts = await Promise.all(stores.map((store) => store.increment('count')));
  assert.deepEqual(counts.sort(), [1, 2, 3, 4, 5, 6]);
  await Promise.all(stores.map((store) => store.close()));
});

test('both languages use one table', async () => {
  const store = new PostgresStore(pg, url);
  assert.equal(await store.take('challenge:a'), 'from Python');
  assert.equal(await store.increment('tries:a'), 4);
});

test("a site's table keeps its rows, and a commit waits for the disk against the database's setting", async () => {
  await sql('CREATE TABLE earlier (LIKE notes_durability INCLUDING ALL)');
  await sql("INSERT INTO earlier VALUES ('device:a', 'Zoë')");

  const store = open('earlier');
  await store.increment('tries:a');
  assert.equal(await store.get('device:a'), 'Zoë');
  assert.deepEqual(await sql('SELECT durability FROM earlier ORDER BY key'), ['off', 'on']);
});

test('an unrelated table is left alone, and failures use up no connection', async () => {
  await sql('CREATE TABLE prices AS SELECT 7 AS price');
  const store = open('prices');
  for (let call = 0; call < 5; call++) await assert.rejects(store.get('key'), /StoreError: .* lacks the column key or value/);
  assert.deepEqual(await sql('SELECT * FROM prices'), [7]);
});

test('no error shows the password', async () => {
  for (const password of ['hunter2', 'a@hunter2', 'hunter2/a', 'hunter2%zz', 'hunter2?a', 'hunter2#a']) {
    const use = async () => new PostgresStore(pg, url.replace('dta@', `stranger:${password}@`)).get('key');
    const shown = inspect(await use().catch((error) => error));
    assert.match(shown, /does not exist|percent-encoded/);
    assert.doesNotMatch(shown, /hunter2/);
  }
});

test('a remote server without TLS learns nothing, unless the URL allows it', async (context) => {
  let heard = '';
  const server = createServer((peer) =>
    peer.once('data', (message) => {
      heard = message.toString();
      peer.end(message.length === 8 ? 'N' : '');
    }),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  context.after(() => server.close());

  // Every host name leads to that server.
  const stream = () => {
    const socket = new Socket();
    const connect = socket.connect.bind(socket);
    return Object.assign(socket, { connect: () => connect(Object(server.address()).port, '127.0.0.1') });
  };
  class Pool extends pg.Pool {
    /** @param {object} settings */
    constructor(settings) {
      super({ ...settings, stream });
    }
  }

  for (const [place, isTrusted] of [
    ['db.example/shop', false],
    ['localhost/shop?host=db.example', false],
    ['db.example/shop?sslmode=no-verify', false],
    ['db.example/shop?ssl=0', false],
    ['db.example/shop?sslmode=disable', true],
    ['localhost/shop', true],
    ['[::1]:5433/shop', true],
  ]) {
    const error = await new PostgresStore({ Pool }, `postgresql://shop:hunter2@${place}`).get('key').catch(String);
    assert.deepEqual([heard.includes('shop'), /sslrootcert/.test(String(error))], [isTrusted, !isTrusted], `${place}`);
  }
});

test('arguments are checked', async () => {
  assert.throws(() => new PostgresStore(url), /npm install pg/);
  assert.throws(() => new PostgresStore(pg, undefined), /url: expected/);
  assert.throws(() => open('a"b'), /table: expected/);
  await assert.rejects(checkStore(onTheSitesConnection), /transaction: expected/);
  await assert.rejects(checkStore(onTheSitesConnection, { transaction: async () => {} }), /must call its argument/);
});

test('the check fails for a transaction per request', async () => {
  await checkStore(onTheSitesConnection, { transaction: null });
  await assert.rejects(checkStore(onTheSitesConnection, { transaction }), /StoreError: .* rolled back/);
});

test('the check names each broken rule', async () => {
  const { get, set, take, increment } = onTheSitesConnection;
  const broken = {
    'get must be a method': { get: undefined },
    'nothing for an unknown key': { get: async (key) => String(await get(key)) },
    'the whole value': { set: (key, value) => set(key, value.slice(0, 255)) },
    'scan must return': { scan: () => [] },
    'delete the key': { take: get },
    'take must be one atomic step': { take: (key) => get(key).finally(() => take(key)) },
    'as a number': { increment: (key) => increment(key).then(String) },
    'delete a count too': { increment: (key) => increment(`apart:${key}`) },
    'increment must be one atomic step': { increment: (key) => increment(key).then(() => get(key).then(Number)) },
  };
  for (const [rule, methods] of Object.entries(broken)) {
    await assert.rejects(checkStore({ ...onTheSitesConnection, ...methods }, { transaction: null }), new RegExp(rule));
  }
});

test('a server stops only the device whose wrong PIN was rolled back', async () => {
  const guard = new RollbackGuard(onTheSitesConnection);
  await guard.noteWrongPin('counted');
  await transaction(() => guard.noteWrongPin('lost'));

  for (let login = 0; login < 2; login++) {
    await guard.check('counted');
    await assert.rejects(transaction(() => guard.check('lost')), /StoreError: .* rolled back/);
  }
});
