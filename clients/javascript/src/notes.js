// Records each request before it is sent, so that `dta request log` recognises it in the D-TA's log.
import { existsSync } from 'node:fs';
import fs from 'node:fs/promises';
import { join } from 'node:path';

import { reason } from './errors.js';
import { create } from './files.js';

/** @typedef {{authority: string, keyid: string, nonce: string, expires: number, path: string}} Note */

/**
 * A failure is only a warning: it must stop no request, least of all a revocation.
 * @param {string} seenDir @param {Note} note
 */
export async function writeNote(seenDir, { authority, keyid, nonce, expires, path }) {
  const directory = join(seenDir, 'notes');
  const file = join(directory, `dta-${authority}.${Math.floor(expires / 86_400)}`);
  try {
    const isNew = !existsSync(file);
    if (isNew) await create(file, '').catch((error) => existsSync(file) || Promise.reject(error));
    // The flag `as` writes through to the disk. The first line feed ends a line that a full disk has cut off.
    await fs.writeFile(file, `\n${keyid} ${nonce} ${expires} ${path}\n`, { flag: 'as', mode: 0o600 });
    for (const parent of isNew && process.platform !== 'win32' ? [directory, seenDir] : []) {
      const handle = await fs.open(parent);
      await handle.sync().finally(() => handle.close());
    }
  } catch (error) {
    process.emitWarning(`a request is not recorded, so \`dta request log\` will report it as unknown: ${reason(error)}`);
  }
}
