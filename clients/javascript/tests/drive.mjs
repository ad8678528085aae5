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
    console.log(await client.revoke(first, { onLacking: (dta, reason) => console.log(`${dta} lacks it: ${reason}`) }));
  } else if (call === 'everything') {
    console.log((await client.clientShare(rest[0], { encoding: 'milagro' })).toString('hex'));
    console.log((await client.serverShare()).toString('hex'));
    for await (const permit of client.timePermits(rest, { firstDay: first })) {
      console.log(permit.share?.toString('hex') ?? `revoked at ${permit.revokedAt}`);
    }
    for (const [dta, reason] of await client.troubles()) console.log(`without ${dta}: ${reason}`);
  } else {
    for await (const permit of client.timePermits(rest, { firstDay: first, days: 2, atOnce: 4 })) {
      console.log(permit.share?.toString('hex') ?? `revoked at ${permit.revokedAt}`);
    }
  }
} catch (error) {
  console.error(String(error));
  process.exitCode = 1;
}
