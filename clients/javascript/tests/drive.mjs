// Runs a call for tests/system/packages, and prints the result in the same format as the Python driver.
import { Client } from 'dta-client';

const [config, call, first, ...rest] = process.argv.slice(2);
try {
  const client = new Client(config);
  if (call === 'client-share') {
    console.log((await client.clientShare(first, { encoding: 'milagro' })).toString('hex'));
  } else if (call === 'server-share') {
    console.log((await client.serverShare({ key: first })).toString('hex'));
  } else if (call === 'revoke') {
    console.log(await client.revoke(first));
  } else {
    for await (const permit of client.timePermits(rest, { firstDay: first, days: 2, atOnce: 4 })) {
      console.log(permit.share?.toString('hex') ?? `revoked at ${permit.revokedAt}`);
    }
  }
} catch (error) {
  console.error(String(error));
  process.exitCode = 1;
}
