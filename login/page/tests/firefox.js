// Runs the story of restart.js in Debian's Firefox ESR, through geckodriver.
import { once } from 'node:events';
import { createServer } from 'node:net';
import { fileURLToPath } from 'node:url';
import { enrolRestartAndSignIn } from './restart.js';
import { HOME } from './webdriver.js';

// Under WebDriver, Firefox turns off its telemetry, its updates and its check for a captive portal. Whatever else it
// wants from another host goes to this proxy, which hangs up. Firefox uses no proxy for loopback addresses.
const proxy = createServer((socket) => socket.destroy()).unref();
await once(proxy.listen(0, '127.0.0.1'), 'listening');
const prefs = {
  'network.proxy.type': 1,
  'network.proxy.http': '127.0.0.1',
  'network.proxy.http_port': proxy.address().port,
  'network.proxy.ssl': '127.0.0.1',
  'network.proxy.ssl_port': proxy.address().port,
  // Firefox neither goes around a proxy that fails, nor looks up names by itself.
  'network.proxy.allow_bypass': false,
  'network.proxy.failover_direct': false,
  'network.dns.disablePrefetch': true,
  'network.trr.mode': 5,
  'services.settings.server': 'data:,#remote-settings-dummy/v1',
};

await enrolRestartAndSignIn({
  driver: fileURLToPath(new URL('../../../target/geckodriver/bin/geckodriver', import.meta.url)),
  // This variable forbids connections to other hosts. Without it, Firefox also ignores `services.settings.server`.
  variables: { MOZ_DISABLE_NONLOCAL_CONNECTIONS: '1' },
  capabilities: {
    'moz:firefoxOptions': { binary: '/usr/bin/firefox-esr', args: ['-headless', '-profile', HOME], prefs },
  },
});
