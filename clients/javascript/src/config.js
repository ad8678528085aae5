// customer.toml, the file that `dta request` reads too (docs/formats.md).
import fs from 'node:fs';
import { homedir } from 'node:os';
import { dirname, resolve } from 'node:path';

import { ConfigError, reason } from './errors.js';
import { nodeKey, privateKey } from './keys.js';
import { mpin } from './mpin.js';

/** @typedef {{version: string, suite: string, commitment: string}} MasterKey */
/** @typedef {ReturnType<typeof readPins>} Pins */
/** @typedef {ReturnType<typeof readConfig>} Config */

/** @param {string} path */
export function readConfig(path) {
  const directory = dirname(path);
  return reading(path, (bytes) => {
    const table = JSON.parse(mpin('toml', bytes).toString());
    checkKeys(table, ['key_file', 'dta'], ['timeout_seconds', 'attempts', 'deadline_seconds', 'seen_dir', 'together']);
    const dtas = Array.from(table.dta, (dta) => readPins(dta, directory));
    if (!dtas.length || new Set(dtas.flatMap((dta) => [dta.name, dta.authority])).size < 2 * dtas.length) {
      throw new Error('expected at least one [[dta]], each with its own name and authority');
    }
    return {
      dtas,
      key: readSigningKey(resolve(directory, table.key_file)),
      timeoutMs: 1000 * count(table, 'timeout_seconds', 15),
      attempts: count(table, 'attempts', 3),
      deadlineMs: 1000 * count(table, 'deadline_seconds', 60),
      seenDir: table.seen_dir ? resolve(directory, table.seen_dir) : usualSeenDir(directory),
      together: /** @type {Map<string, Record<string, string>>} */ (new Map(Object.entries(table.together ?? {}))),
    };
  });
}

/**
 * Picks one master key per D-TA: by [together.NAME] table, by version, or the only pinned key.
 * @param {Config} config @param {string} [which]
 * @returns {MasterKey[]}
 */
export function masterKeys({ dtas, together }, which) {
  const chosen = dtas.map(({ name, keys }) => {
    const fitting = keys.filter((key) => !which || key.version === (together.get(which)?.[name] ?? which));
    if (fitting.length === 1) return fitting[0];
    const known = [...keys.map((key) => key.version), ...together.keys()];
    throw new ConfigError(`D-TA ${name}: pass key with one of [${known}]`);
  });
  const isListed = [...together.values()].some((table) => dtas.every(({ name }, at) => table[name] === chosen[at].version));
  if (chosen.some((key) => key.suite !== chosen[0].suite) || (together.size && !isListed)) {
    throw new ConfigError(`the master keys ${chosen.map((key) => key.version)} do not belong together`);
  }
  return chosen;
}

/**
 * @template T
 * @param {string} path @param {(bytes: Buffer) => T} parse
 */
function reading(path, parse) {
  try {
    return parse(fs.readFileSync(path));
  } catch (error) {
    throw error instanceof ConfigError ? error : new ConfigError(`${path}: ${reason(error)}`);
  }
}

/** @param {object} table @param {string[]} required @param {string[]} optional */
function checkKeys(table, required, optional) {
  const known = [...required, ...optional];
  const unknown = Object.keys(table).find((key) => !known.includes(key));
  if (unknown) throw new Error(`unknown key ${unknown}; known keys: ${known.join(' ')}`);
  const missing = required.find((key) => !(key in table));
  if (missing) throw new Error(`'${missing}' is missing`);
}

/** @param {Record<string, unknown>} table @param {string} key @param {number} usual */
function count(table, key, usual) {
  const value = Number(table[key] ?? usual);
  if (!Number.isInteger(value) || value < 1) throw new Error(`${key}: expected 1 or more`);
  return value;
}

/** @param {Record<string, any>} table @param {string} directory */
function readPins(table, directory) {
  const optional = ['ca_file', 'customer', 'node_key', 'node_key_p256', 'more_node_keys', 'keys'];
  checkKeys(table, ['name', 'url', 'authority'], optional);
  if (!/^https:\/\/[^/?#@\s]+\/?$/i.test(table.url)) throw new Error('url: expected https://HOST or https://HOST:PORT');
  if (!/^[0-9a-f]{64}$/i.test(table.authority)) throw new Error('authority: expected 64 hexadecimal digits');
  return {
    name: String(table.name),
    /** The host in the form that is signed: with its port, unless that is 443. */
    host: new URL(table.url).host,
    ca: table.ca_file ? reading(resolve(directory, table.ca_file), (bytes) => mpin('text', bytes)) : undefined,
    authority: String(table.authority).toLowerCase(),
    nodeKeys: [table.node_key ?? table.node_key_p256 ?? '', ...(table.more_node_keys ?? [])].map(nodeKey),
    keys: Object.entries(table.keys ?? {}).map(([version, key]) => {
      checkKeys(key, ['suite', 'commitment'], []);
      return /** @type {MasterKey} */ ({ ...key, version });
    }),
  };
}

/** @param {string} path */
function readSigningKey(path) {
  return reading(path, (bytes) => {
    const { mode, uid } = fs.statSync(path);
    if (process.platform !== 'win32' && mode & (uid === 0 ? 0o037 : 0o077)) {
      throw new Error('other users can read it; try: chmod 600, or mode 0440 with root as the owner');
    }
    return privateKey(mpin('text', bytes));
  });
}

/** @param {string} directory */
function usualSeenDir(directory) {
  const beside = resolve(directory, 'seen');
  try {
    if (!fs.existsSync(beside)) fs.accessSync(directory, fs.constants.W_OK);
    return beside;
  } catch {
    return resolve(process.env.XDG_STATE_HOME || resolve(homedir(), '.local/state'), 'dta/seen');
  }
}
