// customer.toml (docs/specification/customers.md). It accepts and refuses the same files as `dta request`.
import fs from 'node:fs';
import { isIPv4, isIPv6 } from 'node:net';
import { homedir } from 'node:os';
import { dirname, isAbsolute, resolve } from 'node:path';

import { ConfigError, reason } from './errors.js';
import { keyid, p256Key, privateKey, verifierKey } from './keys.js';
import { mpin } from './mpin.js';
import { tlsOptions, trustAnchors } from './tls.js';

/** @typedef {{version: string, suite: string, commitment: string}} MasterKey */
/**
 * @typedef {object} Endpoint
 * @property {string} host A name in lower case, or an IP address without brackets.
 * @property {string} shown The host as in a URL: an IPv6 address has brackets.
 * @property {number} port
 * @property {string} signed The form that requests sign: with the port, unless that is 443.
 */
/** @typedef {{threshold: number, commitment: string}} Group Any `threshold` parties can serve. Each member's pins have its `number`. */
/** @typedef {ReturnType<typeof readPins>} Pins */
/** @typedef {ReturnType<typeof readConfig>} Config */

const [STRING, NUMBER, LIST, TABLE] = ['a string', 'a whole number', 'a list', 'a table'];
const SUITES = ['RO', 'NU', 'MILAGRO'];
/** Timers count milliseconds in 31 bits, which last 24 days. */
const MOST_SECONDS = 2_000_000;

/** @param {string} path @param {string | Uint8Array} [signingKey] Takes the place of `key_file`. */
export function readConfig(path, signingKey) {
  const directory = dirname(path);
  const given = signingKey === undefined ? undefined : within('signingKey', () => privateKey(Buffer.from(signingKey)));
  return within(path, () => {
    const file = fs.readFileSync(path);
    // JSON.parse would take 2.0 for a whole number.
    const table = JSON.parse(
      mpin('toml', file)
        .toString()
        .replace(/((?:_seconds|"attempts|"threshold|"number)":\d+)\.0\b/g, '$1.5'),
    );
    const optional = {
      key_file: STRING,
      timeout_seconds: NUMBER,
      attempts: NUMBER,
      deadline_seconds: NUMBER,
      seen_dir: STRING,
      together: TABLE,
      group: TABLE,
    };
    checkKeys(table, { ...(given ? {} : { key_file: STRING }), dta: LIST }, optional);
    if (table.attempts >= 2 ** 32) throw new Error('attempts: expected at most 4294967295');
    const cas = caComments(file, table.dta.length);
    const dtas = Array.from(table.dta, (dta, at) => readPins(dta, directory, cas[at]));
    checkDistinct(dtas, 'group' in table);
    const group = readGroup(table, dtas);
    /** @type {Map<string, Record<string, string>>} */
    const together = new Map(Object.entries(table.together ?? {}));
    for (const [name, versions] of together) within(`together.${name}`, () => checkTogether(versions, dtas));
    return {
      dtas,
      key: given ?? readSigningKey(resolve(directory, table.key_file)),
      timeoutMs: 1000 * Math.min(count(table, 'timeout_seconds', 15), MOST_SECONDS),
      attempts: count(table, 'attempts', 3),
      deadlineMs: 1000 * Math.min(count(table, 'deadline_seconds', 60), MOST_SECONDS),
      seenDir: 'seen_dir' in table ? resolve(directory, table.seen_dir) : usualSeenDir(directory),
      together,
      group,
    };
  });
}

/**
 * Picks one master key per D-TA: by [together.NAME] table, by version, or the oldest pinned key.
 * @param {Config} config @param {string} [which]
 * @returns {MasterKey[]}
 */
export function masterKeys({ dtas, together }, which) {
  const chosen = dtas.map(({ name, keys }) => {
    const fitting = keys.filter((key) => !which || key.version === (together.get(which)?.[name] ?? which));
    if (fitting.length) return fitting.sort((a, b) => Number(a.version.slice(1)) - Number(b.version.slice(1)))[0];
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
 * Names the file or the key in which an error is found.
 * @template T
 * @param {string} place @param {() => T} read
 */
function within(place, read) {
  try {
    return read();
  } catch (error) {
    throw new ConfigError(`${place}: ${reason(error)}`);
  }
}

/** @param {unknown} value */
function kindOf(value) {
  if (typeof value === 'string') return STRING;
  if (Number.isInteger(value)) return NUMBER;
  if (Array.isArray(value)) return LIST;
  return value && typeof value === 'object' ? TABLE : undefined;
}

/** @param {object} table @param {Record<string, string>} required @param {Record<string, string>} [optional] */
function checkKeys(table, required, optional) {
  if (kindOf(table) !== TABLE) throw new Error('expected a table');
  const known = new Map(Object.entries({ ...required, ...optional }));
  for (const [key, value] of Object.entries(table)) {
    if (!known.has(key)) throw new Error(`unknown key ${key}; known keys: ${[...known.keys()].join(' ')}`);
    if (kindOf(value) !== known.get(key)) throw new Error(`${key}: expected ${known.get(key)}`);
  }
  const missing = Object.keys(required).find((key) => !Object.hasOwn(table, key));
  if (missing) throw new Error(`'${missing}' is missing`);
}

/** @param {Record<string, number>} table @param {string} key @param {number} usual */
function count(table, key, usual) {
  const value = table[key] ?? usual;
  if (value < 1) throw new Error(`${key}: expected 1 or more`);
  return value;
}

/**
 * The PEM in the comment right below each `[[dta]]`. No operator's lines may choose another D-TA's CA.
 * @param {Buffer} file @param {number} count
 */
function caComments(file, count) {
  const lines = mpin('text', file).toString().split('\n');
  const below = lines.flatMap((line, at) => (line.trim() === '[[dta]]' ? [lines[at + 1] ?? ''] : []));
  return below.length === count ? below.map((line) => line.match(/^# CA: (.*)/)?.[1]) : [];
}

/** @param {Record<string, any>} table @param {string} directory @param {string} [comment] */
function readPins(table, directory, comment) {
  const optional = {
    number: NUMBER,
    ca_file: STRING,
    customer: STRING,
    node_key: STRING,
    node_key_p256: STRING,
    more_node_keys: LIST,
    keys: TABLE,
  };
  checkKeys(table, { name: STRING, url: STRING, authority: STRING }, optional);
  if (!/^\P{Cc}{1,64}$/u.test(table.name))
    throw new Error('dta: name: expected 1 to 64 characters and no control characters');
  return within(`dta ${table.name}`, () => {
    const endpoint = readEndpoint(table.url);
    if (!/^[0-9a-f]{64}$/i.test(table.authority)) throw new Error('authority: expected 64 hexadecimal digits');
    if ('node_key' in table === 'node_key_p256' in table)
      throw new Error('expected exactly one of `node_key` and `node_key_p256`');
    const first =
      'node_key' in table
        ? within('node_key', () => verifierKey(table.node_key))
        : within('node_key_p256', () => p256Key(table.node_key_p256));
    const more = within('more_node_keys', () =>
      Array.from(table.more_node_keys ?? [], (text) =>
        (String(text).startsWith('-----BEGIN') ? p256Key : verifierKey)(String(text)),
      ),
    );
    const ca = within('ca_file', () => {
      if ('ca_file' in table) return trustAnchors(fs.readFileSync(resolve(directory, table.ca_file)));
      return comment ? trustAnchors(Buffer.from(comment)) : undefined;
    });
    return {
      name: String(table.name),
      number: /** @type {number | undefined} */ (table.number),
      endpoint,
      tls: tlsOptions(endpoint.host, ca),
      authority: String(table.authority).toLowerCase(),
      customer: /** @type {string | undefined} */ (table.customer),
      nodeKeys: [first, ...more],
      keys: Object.entries(table.keys ?? {}).map(([version, key]) =>
        within(`keys.${version}`, () => readMasterKey(version, key)),
      ),
    };
  });
}

/**
 * `URL` would rewrite some hosts, such as 127.1, and the D-TA expects a signature over the host as it is written.
 * @param {string} url
 * @returns {Endpoint}
 */
function readEndpoint(url) {
  const [, written = '', digits = 443] = /^https:\/\/([\w.-]+|\[[0-9a-f:.]+\])(?::(\d+))?\/?(?:#.*)?$/i.exec(url) ?? [];
  const [shown, port] = [written.toLowerCase(), Number(digits)];
  const host = shown.replace(/[[\]]/g, '');
  const labels = host.replace(/\.$/, '').split('.');
  const isName =
    host.length <= 253 &&
    labels.every((label) => /^(?!-)[\w-]{1,63}(?<!-)$/.test(label)) &&
    /\D/.test(labels[labels.length - 1]);
  if (!(host === shown ? isName || isIPv4(host) : isIPv6(host)) || port < 1 || port > 65535) {
    throw new Error('url: expected https://HOST or https://HOST:PORT');
  }
  return { host, shown, port, signed: port === 443 ? shown : `${shown}:${port}` };
}

/** @param {string} version @param {MasterKey} table @returns {MasterKey} */
function readMasterKey(version, table) {
  checkKeys(table, { suite: STRING, commitment: STRING });
  if (!/^k[1-9]\d*$/.test(version) || Number(version.slice(1)) >= 2 ** 32)
    throw new Error('expected a key version such as k1');
  if (!SUITES.includes(table.suite)) throw new Error(`suite: expected one of ${SUITES.join(', ')}`);
  return { version, suite: table.suite, commitment: readCommitment(table.commitment) };
}

/** @param {string} text */
function readCommitment(text) {
  // The sum of one point is that point, if it is one.
  return within('commitment', () => mpin('add-g1', 'compressed', text).toString('hex'));
}

/** @param {Record<string, any>} top @param {Pins[]} dtas @returns {Group | undefined} */
function readGroup({ group, together = {} }, dtas) {
  if (!group) {
    if (dtas.some(({ number }) => number !== undefined)) throw new Error('group: is missing, but a D-TA has a party `number`');
    return undefined;
  }
  if (Object.keys(together).length) throw new Error('together: cannot be used with [group]');
  const members = dtas.flatMap(({ name, number, keys }) =>
    within(`dta ${name}`, () => {
      if (number === undefined) throw new Error('number: every member of a group needs a party number');
      if (keys.length !== 1) throw new Error('keys: a member of a group must have exactly one key, which is its threshold share');
      if (keys[0].suite !== dtas[0].keys[0].suite) throw new Error('keys: all members of a group have the same suite');
      return [String(number), keys[0].commitment];
    }),
  );
  return within('group', () => {
    checkKeys(group, { threshold: NUMBER, commitment: STRING });
    if ([group.threshold, ...dtas.map(({ number }) => number)].some((small) => small < 0 || small > 255))
      throw new Error('expected a threshold and numbers from 1 to 8');
    const commitment = readCommitment(group.commitment);
    mpin('check-group', String(group.threshold), commitment, ...members);
    return { threshold: group.threshold, commitment };
  });
}

/**
 * A group has its own rules for commitments.
 * @param {Pins[]} dtas @param {boolean} areAGroup
 */
function checkDistinct(dtas, areAGroup) {
  if (!dtas.length) throw new Error('expected at least one [[dta]]');
  /** @type {Map<string, Pins>} */
  const owners = new Map();
  for (const dta of dtas) {
    const own = [
      ['name', dta.name],
      ['authority id', dta.authority],
      ['node key', keyid(dta.nodeKeys[0])],
    ];
    for (const mark of areAGroup ? own : [...own, ...dta.keys.map((key) => ['commitment', key.commitment])]) {
      const first = owners.get(mark.join()) ?? dta;
      if (first !== dta) {
        throw new Error(
          `D-TAs ${first.name} and ${dta.name} have the same ${mark[0]}; ` +
            'configure D-TAs run by different operators: a single operator could impersonate your users',
        );
      }
      owners.set(mark.join(), dta);
    }
  }
}

/** @param {Record<string, string>} versions @param {Pins[]} dtas */
function checkTogether(versions, dtas) {
  checkKeys(versions, Object.fromEntries(dtas.map(({ name }) => [name, STRING])));
  const suites = dtas.map(({ name, keys }) => {
    const key = keys.find(({ version }) => version === versions[name]);
    if (!key) throw new Error(`${name}: ${versions[name]} is not pinned`);
    return key.suite;
  });
  if (new Set(suites).size > 1) throw new Error('expected master keys of one suite');
}

/** @param {string} path */
function readSigningKey(path) {
  return within(path, () => {
    const { mode, uid } = fs.statSync(path);
    if (process.platform !== 'win32' && mode & (uid === 0 ? 0o037 : 0o077)) {
      throw new Error('other users can read it; try: chmod 600, or mode 0440 with root as the owner');
    }
    return privateKey(fs.readFileSync(path));
  });
}

/**
 * `seen` beside the file. If that is missing and cannot be created, `seen` in the user's state directory.
 * @param {string} directory
 */
function usualSeenDir(directory) {
  const beside = resolve(directory, 'seen');
  if (allows(directory, fs.constants.W_OK)) return beside;

  const state = process.env.XDG_STATE_HOME ?? '';
  const own = resolve(isAbsolute(state) ? state : resolve(homedir(), '.local/state'), 'dta/seen');
  // A command with `sudo` may have created `seen` since this user began with the state directory.
  const isAnotherUsers = fs.existsSync(own) && !allows(beside, fs.constants.X_OK);
  return isAnotherUsers || !fs.existsSync(beside) ? own : beside;
}

/** @param {string} path @param {number} mode */
function allows(path, mode) {
  try {
    fs.accessSync(path, mode);
    return true;
  } catch {
    return false;
  }
}
