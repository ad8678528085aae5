// Clients on the MCP SDK reach a server on that SDK which requires a scope. tests/outside/mcp_peers.py has all of them.
import assert from 'node:assert/strict';
import { addService, inRepository, linesOf, runServer } from './outside.js';
import { ISSUER, PORT, browser, device, dta, enrol, type } from './stage.js';

const [PIN, SERVER] = ['904711', `http://127.0.0.1:${PORT}/mcp`];
const [PYTHON, PEERS] = ['target/mcp/bin/python', 'tests/outside/mcp_peers.py'].map(inRepository);
const ALLOWED = ['--may-call', SERVER, '--allow-scope', SERVER, 'tools:call'];
dta('app', 'add', 'tools', '--resource', SERVER, '--api-scope', 'tools:call');
await runServer(PYTHON, [PEERS, 'server', SERVER], async () => (await fetch(SERVER)).status === 401);

// The person's client learns the login and the scope from the server, and asks for no `openid`.
const page = await device();
await enrol(page, dta('user', 'add', 'ann'), PIN);
const back = await linesOf(PYTHON, [PEERS, 'redirect-uri'])();
dta('app', 'add', 'editor', '--public', '--name', 'Editor', '--redirect', back, ...ALLOWED);
const nextLine = linesOf(PYTHON, [PEERS, 'person', SERVER, 'editor']);
const link = await nextLine();
assert.match(link, /^http:/);
const [request] = await Promise.all([
  page.waitForRequest((sent) => sent.url().startsWith(`${ISSUER}/authorize`)),
  page.goto(link),
]);
const asked = Object.fromEntries(new URL(request.url()).searchParams);
assert.deepEqual([asked.resource, asked.code_challenge_method], [SERVER, 'S256']);
// The SDK adds `offline_access`, because the login's metadata lists that scope.
assert.equal(asked.scope, 'tools:call offline_access');
await type(page, 'continue to Editor', PIN);
assert.match(await nextLine(), /^[^: ]+ through editor with tools:call$/);
await browser.close();

/** Registers a service, and lets it call the server. @param {string} id @param {...string} flags */
const asService = (id, ...flags) => linesOf(PYTHON, [PEERS, 'service', SERVER, id, addService(id, ...flags)])();
assert.equal(await asService('nightly', ...ALLOWED), 'service:nightly through nightly with tools:call');
assert.match(await asService('backup', '--may-call', SERVER), /did not grant the scopes that the MCP server requires/);
