// One PostgreSQL server, on the servers' core, in which each row has a database of its own.
import { randomUUID } from 'node:crypto';
import fs from 'node:fs';
import { dirname } from 'node:path';

import { ROOT, certificates, family, folder, lazy, mebibytes, newPort, proc } from './machine.js';
import { program, run, serve, until } from './machine.js';

/** @typedef {Awaited<ReturnType<typeof newDatabase>>} Database */

export const INITDB = program('INITDB', 'initdb');

const postgres = lazy(async () => {
  const [bin, dir, port, { cert, key }] = [dirname(String(INITDB)), folder('postgres'), newPort(), certificates()];
  run(ROOT, `chmod 711 .; cp "${cert}" "${key}" postgres; chown -R postgres: postgres`);
  const { uid, gid } = fs.statSync(dir);
  const options = { uid, gid, env: { PGHOST: dir, PGPORT: String(port) } };
  // Over TCP the server admits only TLS. The pools of all rows together may need more than the usual 100 connections.
  run(
    dir,
    `"${bin}/initdb" --no-sync --encoding UTF8 --auth trust data
    printf 'local all all trust\nhostssl all all 127.0.0.1/32 scram-sha-256\n' >data/pg_hba.conf`,
    options,
  );
  const tls = '-c ssl=on -c ssl_cert_file=../tls.pem -c ssl_key_file=../tls.key';
  const server = serve(dir, `"${bin}/postgres" -D data -h 127.0.0.1 -k "${dir}" -N 200 ${tls}`, options);
  /** @param {string} sql */
  const psql = (sql, database = 'postgres') => run(dir, `"${bin}/psql" -qAt -c "${sql}" ${database}`, options);
  await until(server, () => psql('SELECT 1'));
  return { server, dir, port, psql, version: `PostgreSQL ${psql('SHOW server_version').split(' ')[0]}` };
});

/** Creates a database, and a role of the same name that owns it. */
export async function newDatabase() {
  const { psql, ...rest } = await postgres();
  const [name, password] = [`row_${newPort()}`, randomUUID()];
  psql(`CREATE ROLE ${name} LOGIN PASSWORD '${password}'`);
  psql(`CREATE DATABASE ${name} OWNER ${name}`);
  const servesAnotherRow = (/** @type {string} */ pid) => proc(pid, 'cmdline').match(`: (?!${name})row_`);
  const pids = () => family(rest.server).filter((pid) => !servesAnotherRow(pid));
  return {
    ...rest,
    name,
    password,
    analyze: () => psql('VACUUM ANALYZE', name),
    // The server's processes share their buffers, which RSS would count once for each of them.
    mebibytes: () => mebibytes(pids(), 'Pss'),
  };
}
