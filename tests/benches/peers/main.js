// Lets the rows take turns on one core, and prints the tables. Start it with run.sh.
import { networkInterfaces } from 'node:os';

import { CONNECTIONS } from './flow.js';
import { KEYCLOAK, keycloak, keycloakServer } from './keycloak.js';
import { Link } from './link.js';
import { LOAD_CORE, ROOT, SERVER_CORE, compiling, cpu, family, idle, mebibytes, pin, run } from './machine.js';
import { setting, stopAll, sum } from './machine.js';
import { AGAINST, DTA, login, share } from './ours.js';
import { OIDC_PROVIDER, VAULT, oidcProvider, vault } from './peers.js';
import { INITDB } from './postgres.js';
import { figure, report } from './report.js';

/**
 * @typedef {(link: Link) => Promise<() => void>} Operation
 * It returns the check of its result, which runs after the clock has stopped.
 *
 * @typedef {object} Contender
 * @property {import('./link.js').Address} address
 * @property {import('./machine.js').Server[]} servers
 * @property {import('./postgres.js').Database} [database]
 * @property {string} version
 * @property {Operation} operate
 * @property {(count: number) => unknown} [prepare] Signs so many requests before the clock starts.
 * @property {number} [leadIn] The seconds of load before each round, which are not counted.
 *
 * @typedef {Awaited<ReturnType<typeof measure>>} Round
 * @typedef {{ name: string, title: string, contender: Contender, warmUp: number, rounds: Round[], rate: number }} Row
 */

const ROUNDS = setting('ROUNDS', 7, 1);
const ROUND_S = setting('ROUND_S', 2, 0.1);
const WARM_S = setting('WARM_S', 420, 0.1);
const LIMIT_S = setting('LIMIT_S', 1500, 1);

const OURS = [DTA, INITDB];
const OTHER_BUILD = [AGAINST, ...OURS];
const THEIRS = [KEYCLOAK, INITDB];

/**
 * Each row's name, its title in the manual, the programs that it needs, how it starts, and the seconds of its warm-up.
 * The rows of Keycloak repeat their warm-ups in turn.
 * @typedef {[string, string, (string | undefined)[], () => Promise<Contender>, number]} Plan
 * @type {Plan[]}
 */
const BESIDE_KEYCLOAK = [
  ['pg-tls-against', "the other build's code flow", OTHER_BUILD, () => login('against', 'flow'), 1],
  ['pg-tls', '**our code flow**', OURS, () => login('tls', 'flow'), 1],
  ['keycloak', 'Keycloak, stripped', THEIRS, () => keycloak('stripped', 'flow'), 4],
  ['keycloak-site', 'Keycloak, production settings', THEIRS, () => keycloak('site', 'flow'), 1],
  ['sso-against', "the other build's single sign-on", OTHER_BUILD, () => login('against', 'sso'), 1],
  ['sso', '**our single sign-on**', OURS, () => login('tls', 'sso'), 1],
  ['keycloak-sso', 'Keycloak, stripped', THEIRS, () => keycloak('stripped', 'sso'), 1],
  ['keycloak-site-sso', 'Keycloak, production settings', THEIRS, () => keycloak('site', 'sso'), 1.5],
  ['refresh-against', "the other build's refresh", OTHER_BUILD, () => login('against', 'refresh'), 1],
  ['refresh', '**our refresh**', OURS, () => login('tls', 'refresh'), 1],
  ['keycloak-refresh', 'Keycloak, stripped', THEIRS, () => keycloak('stripped', 'refresh'), 1],
  ['keycloak-site-refresh', 'Keycloak, production settings', THEIRS, () => keycloak('site', 'refresh'), 1],
];

/** @type {Plan[]} */
const ROWS = [
  ['share', '**our share**, with proof and encryption', [DTA], () => share('proven'), 1],
  ['share-plain', '**our plain share**', [DTA], () => share('plain'), 1],
  ['vault', "Vault, transit `sign`, with a policy's token", [VAULT], () => vault('policy'), 2],
  ['vault-root', 'Vault, with the root token', [VAULT], () => vault('root'), 1],
  ['sqlite', '**our code flow**, on SQLite', [DTA], () => login('sqlite', 'flow'), 2],
  ['pg-socket', '**our code flow**, on PostgreSQL by a socket', OURS, () => login('socket', 'flow'), 2],
  ['oidc', '`oidc-provider`, in memory', [OIDC_PROVIDER], () => oidcProvider('memory'), 15],
  ['oidc-synced', '`oidc-provider`, with synced writes', [OIDC_PROVIDER], () => oidcProvider('synced'), 15],
  ...BESIDE_KEYCLOAK,
];

/** @type {Row[]} */
const rows = [];
/** The sentences below the tables. @type {string[]} */
const notes = [];

const now = () => performance.now() / 1000;
const say = (/** @type {string} */ text) => console.error(`${now().toFixed(0).padStart(4)} s: ${text}`);

async function main() {
  if (Object.keys(networkInterfaces()).join() !== 'lo') throw new Error('there is more than loopback; try: run.sh');
  const namesOf = (/** @type {Plan[]} */ plans) => plans.map(([name]) => name);
  const names = namesOf(ROWS);
  const wanted = process.argv
    .slice(2)
    .flatMap((word) => (word === 'beside-keycloak' ? namesOf(BESIDE_KEYCLOAK) : word));
  const unknown = wanted.find((name) => !names.includes(name));
  if (unknown !== undefined) throw new Error(`there is no row "${unknown}"; try: beside-keycloak ${names.join(' ')}`);

  const plans = ROWS.filter(([name]) => !wanted.length || wanted.includes(name));
  const hasKeycloak = THEIRS.every(Boolean) && plans.some(([, , needs]) => needs === THEIRS);
  /** @type {Row[]} */
  const onJava = [];
  for (const [name, title, needs, start, warmUp] of plans) {
    if (needs === OTHER_BUILD && !process.env.AGAINST) continue;
    if (!needs.every(Boolean)) {
      notes.push(`The row ${name} is left out, because a program that it needs is missing.`);
      continue;
    }

    say(`starting ${name}`);
    // Keycloak starts on the servers' core while our users enrol on the other.
    if (name.startsWith('pg-tls') && hasKeycloak) keycloakServer().catch(end);
    const row = { name, title, contender: await start(), warmUp: Math.min(warmUp, WARM_S), rounds: [], rate: 0 };
    rows.push(row);
    if (needs === THEIRS) onJava.push(row);
    else await measure(row, row.warmUp);
  }
  if (onJava.length) await warmUntilSteady(onJava);

  // PostgreSQL's own analysis would come a minute later, in the round of another row.
  for (const database of new Set(rows.map(({ contender }) => contender.database))) database?.analyze();
  run(ROOT, 'sync -f .');

  for (let round = 1; round <= ROUNDS; round++) {
    for (const row of round % 2 ? rows : rows.toReversed()) row.rounds.push(await measure(row, ROUND_S));
    say(`round ${round}: ${rows.map(({ name, rate }) => `${name} ${figure(rate)}`).join(', ')}`);
  }
}

/**
 * Loads Keycloak until half a minute has made its operations less than 3 % cheaper, and its compiler takes less than
 * 5 % of its CPU. The cost alone would mislead, because it also stands still while the compiler has a backlog. The
 * compiler would hardly get a turn on a full core, so meanwhile the server has both cores and few callers.
 * The rows take turns, because Java drops compiled code when a new kind of request comes.
 * @param {Row[]} onJava
 */
async function warmUntilSteady(onJava) {
  const began = now();
  const [server] = onJava[0].contender.servers;
  const mean = (/** @type {number[]} */ numbers) => sum(numbers) / numbers.length;
  // A pass through all rows takes about ten seconds, however many there are.
  const stretch = Math.min(10, WARM_S) / sum(onJava.map(({ warmUp }) => warmUp));
  /** @type {number[]} */
  const costs = [];
  let isSteady = false;

  pin(server, `${SERVER_CORE},${LOAD_CORE}`);
  while (!isSteady && now() - began < WARM_S) {
    const pass = [];
    for (const row of onJava) pass.push(await measure(row, stretch * row.warmUp, { connections: 4, leadIn: 0 }));

    // In a geometric mean, the row with the slow hash weighs no more than the others.
    const cost = Math.exp(mean(pass.map(({ cpu }) => Math.log(cpu))));
    const compiler = mean(pass.map((round) => round.compiler));
    costs.push(cost);
    isSteady = compiler < 5 && costs.length >= 6 && sum(costs.slice(-3)) > 0.97 * sum(costs.slice(-6, -3));
    say(`warming Keycloak: ${figure(cost)} us for an operation, and ${figure(compiler)} % of the CPU for the compiler`);
  }

  // The last load fills the server's caches and pools for all callers.
  await measure(onJava[0], 2, { leadIn: 0 });
  pin(server, SERVER_CORE);
  notes.push(`Keycloak was ${isSteady ? 'steady' : 'NOT YET STEADY'} after a warm-up of ${figure(now() - began)} s.`);
}

/**
 * A round goes from an idle server to an idle server, so all its CPU time belongs to the operations that it counts.
 * @param {Row} row @param {number} seconds
 */
async function measure(row, seconds, { connections = CONNECTIONS, leadIn = row.contender.leadIn ?? 0.3 } = {}) {
  const { address, servers, database, operate, prepare } = row.contender;
  const links = Array.from({ length: connections }, () => new Link(address));
  /** @param {number} end */
  async function loadUntil(end) {
    const callers = links.map(async (link) => {
      const checks = [];
      while (now() < end) checks.push(await operate(link));
      return checks;
    });
    return (await Promise.all(callers)).flat();
  }
  const clocks = () => {
    const { user, system } = process.cpuUsage();
    return [
      1e6 * now(),
      cpu(servers),
      cpu(database ? [database.server] : []),
      compiling(servers),
      idle(),
      user + system,
    ];
  };

  prepare?.(Math.ceil(1.2 * row.rate * (leadIn + seconds)));
  const uncounted = await loadUntil(now() + leadIn);
  const before = clocks();
  const counted = await loadUntil(now() + seconds);
  const [took, own, ofDatabase, ofCompiler, rested, load] = clocks().map((clock, at) => clock - before[at]);
  for (const link of links) link.agent.destroy();
  for (const check of [...uncounted, ...counted]) check();
  row.rate = (1e6 * counted.length) / took;
  return {
    rate: row.rate,
    // A server that has run for days no longer pays for Java's compiler.
    cpu: (own + ofDatabase - ofCompiler) / counted.length,
    databaseCpu: ofDatabase / counted.length,
    memory: mebibytes(servers.flatMap(family), 'Rss'),
    databaseMemory: database?.mebibytes() ?? 0,
    compiler: (100 * ofCompiler) / (own + ofDatabase),
    others: Math.max(0, (100 * (took - own - ofDatabase - rested)) / took),
    load: (100 * load) / took,
  };
}

function print() {
  console.log(['', ...report(rows.filter(({ rounds }) => rounds.length)), ...notes].join('\n'));
}

let isEnding = false;

/** Prints what has been measured, and stops everything. @param {unknown} [error] */
async function end(error) {
  if (isEnding) return;
  isEnding = true;
  if (error) notes.push(`The run FAILED: ${error}`);
  await stopAll().finally(print);
  process.exit(error ? 1 : 0);
}

for (const event of ['SIGINT', 'SIGTERM', 'SIGHUP', 'uncaughtException']) process.on(event, end);
setTimeout(end, 1000 * LIMIT_S, 'it took longer than LIMIT_S');
main().then(end, end);
