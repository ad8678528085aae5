// Runs the story of restart.js in Debian's WebKitGTK, through WebKitWebDriver. WebKitGTK is not Safari.
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { enrolRestartAndSignIn } from './restart.js';
import { start } from './webdriver.js';

// WebKitGTK needs a display. Xvfb chooses a free one, and prints its number when it is ready.
const screen = start('Xvfb', ['-displayfd', '1', '-nolisten', 'tcp', '-noreset']);
const [display] = await once(screen.stdout, 'data');

await enrolRestartAndSignIn({
  driver: 'WebKitWebDriver',
  // The browser stays away from the desktop's message bus and its service for accessibility.
  variables: { DISPLAY: `:${parseInt(display)}`, NO_AT_BRIDGE: '1', DBUS_SESSION_BUS_ADDRESS: 'disabled:' },
  capabilities: {
    'webkitgtk:browserOptions': {
      binary: '/usr/bin/python3',
      args: [fileURLToPath(new URL('webkit.py', import.meta.url))],
    },
  },
});
screen.kill();
