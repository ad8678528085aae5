// Verifies checkpoints and response keys, and remembers the newest of each. Uses the same files as `dta request`.
import { randomUUID } from 'node:crypto';
import fs from 'node:fs/promises';
import { dirname, join } from 'node:path';

import { ConfigError, reason } from './errors.js';
import { hasSigned } from './keys.js';

/** @import { Pins } from './config.js' */
/** @typedef {{number: number, root?: string}} Mark A number that only grows, and the one root that belongs to it. */

/**
 * Returns the response key's creation time, if a pinned node key certifies it.
 * @param {Pins} pins @param {string} text
 * @returns {Mark | undefined}
 */
export function certificateMark(pins, text) {
  const { statement, signature } = JSON.parse(text);
  const message = `dta response key v1\n${JSON.stringify(statement, Object.keys(statement).sort())}`;
  const isSigned = pins.nodeKeys.some((key) => hasSigned(key, message, Buffer.from(signature, 'hex')));
  const isOurs = statement.v === 1 && statement.authority === pins.authority;
  return isSigned && isOurs ? { number: statement.created } : undefined;
}

/**
 * Returns the audit log's size and root, if a pinned node key signed them.
 * @param {Pins} pins @param {string} note
 * @returns {Mark | undefined}
 */
export function checkpointMark(pins, note) {
  const [body, lines] = note.split('\n\n');
  const [origin, size, root] = body.split('\n');
  const signatures = lines.trim().split('\n').map((line) => Buffer.from(line.split(' ')[2], 'base64').subarray(4));
  const isSigned = pins.nodeKeys.some((key) => signatures.some((signature) => hasSigned(key, `${body}\n`, signature)));
  return isSigned && origin === `dta/${pins.authority}` ? { number: Number(size), root } : undefined;
}

/** One file. If two writers race, the older value may win. That never causes a valid reply to be refused. */
export class Seen {
  /** @param {string} directory @param {Pins} pins @param {string} what @param {typeof checkpointMark} markOf */
  constructor(directory, pins, what, markOf) {
    this.what = what;
    this.path = join(directory, `dta-${pins.authority}.${what}`);
    this.refusedPath = join(directory, `dta-${pins.authority}.refused-${what}`);
    this.markOf = markOf.bind(null, pins);
  }

  async newest() {
    try {
      return this.markOf(await fs.readFile(this.path, 'utf8'));
    } catch (error) {
      if (/** @type {NodeJS.ErrnoException} */ (error).code === 'ENOENT') return undefined;
      throw new ConfigError(`${this.path} cannot be read: ${reason(error)}`);
    }
  }

  /**
   * Refuses a mark older than `before`, the one known when the request was sent. Stores the newest.
   * @param {Mark | undefined} before @param {string} text
   */
  async compare(before, text) {
    const mark = this.markOf(text);
    if (!mark) throw new Error(`no pinned node key has signed its ${this.what}`);
    if (mark.number === before?.number && mark.root === before.root) return;
    if (before && mark.number <= before.number) {
      await replace(this.refusedPath, text);
      throw new Error(`its ${this.what} contradicts ${this.path}: its state was rolled back; tell the operators`);
    }
    if (mark.number > ((await this.newest())?.number ?? -1)) await replace(this.path, text);
  }
}

/** @param {string} path @param {string} text */
async function replace(path, text) {
  const draft = `${path}.${randomUUID()}`;
  try {
    await fs.mkdir(dirname(path), { recursive: true, mode: 0o700 });
    // The flag `as` writes through to the disk.
    await fs.writeFile(draft, text, { flag: 'as', mode: 0o600 });
    await fs.rename(draft, path);
  } catch (error) {
    throw new ConfigError(`${reason(error)}; set seen_dir to a writable directory`);
  }
}
