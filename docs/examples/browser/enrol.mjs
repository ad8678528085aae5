// Enrols this device: asks the site for tickets, and each D-TA for its share of the user's key.

import { identityOf, newDeviceKey, redeem } from './dta.mjs';

/** Returns the device's `mpin_id` and one share from each D-TA, in the order that the site lists them. */
export async function enrol(site = '') {
  const device = await newDeviceKey();
  const headers = { 'content-type': 'application/json' };
  const body = JSON.stringify({ recipient: device.recipient });
  const answer = await fetch(`${site}/device`, { method: 'POST', headers, body });
  if (!answer.ok) throw new Error(`the site did not issue tickets: ${await answer.text()}`);
  const { mpin_id, dtas } = await answer.json();
  const identity = await identityOf(mpin_id);
  const ask = async (dta) => {
    try {
      return { dta: dta.name, ...(await redeem(dta, device, identity)) };
    } catch (error) {
      throw new Error(`D-TA ${dta.name}: ${error.message}`, { cause: error });
    }
  };
  return { mpin_id, identity, shares: await Promise.all(dtas.map(ask)) };
}
