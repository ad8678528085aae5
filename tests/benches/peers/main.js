// Lets the rows take turns on one core, and prints the table. Start it with run.sh.
import { networkInterfaces } from 'node:os';

import { CONNECTIONS } from './flow.js';
import { Link } from './link.js';
import { LOAD_CORE, ROOT, SERVER_CORE, compiling, cpu, family, idle, mebibytes, pin, run } from './machine.js';
import { stopAll, sum } from './machine.js';
import { DTA, login, share } from './ours.js';
import { KEYCLOAK, OIDC_PROVIDER, VAULT, keycloak, oidcProvider, vault } from './peers.js';
import { INITDB } from './postgres.js';

/**
 * @typedef {(link: Link, user: number) => Promise<() => void>} Operation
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
 * @typedef {{ name: string, title: string, contender: Contender, rounds: Round[], rate: number }} Row
 */

const { ROUNDS = 7, ROUND_S = 2, WARM_S = 210, LIMIT_S = 900 } = process.env;

/**
 * Each row's name, its title, the programs that it needs, how it starts, and the seconds of its warm-up.
 * @type {[string, string, (string | undefined)[], () => Promise<Contender>, number | 'until steady'][]}
 */
const ROWS = [
  ['share', 'ours, share with proof and seal', [DTA], share, 1],
  ['vault', "Vault, sign, a policy's token", [VAULT], () => vault('policy'), 2],
  ['vault-root', 'Vault, sign, the root token', [VAULT], () => vault('root'), 1],
  ['sqlite', 'ours, code flow, SQLite', [DTA], () => login('sqlite'), 2],
  ['pg-socket', 'ours, code flow, PostgreSQL, socket', [DTA, INITDB], () => login('socket'), 2],
  ['pg-tls', 'ours, code flow, PostgreSQL, TLS', [DTA, INITDB], () => login('tls'), 2],
  ['keycloak', 'Keycloak, PostgreSQL, TLS', [KEYCLOAK, INITDB], keycloak, 'until steady'],
  ['oidc', 'oidc-provider, in memory', [OIDC_PROVIDER], () => oidcProvider('memory'), 15],
  ['oidc-synced', 'oidc-provider, synced', [OIDC_PROVIDER], () => oidcProvider('synced'), 15],
];

/** @type {Row[]} */
const rows = [];
/** The sentences below the table. @type {string[]} */
const notes = [];

const now = () => performance.now() / 1000;
const say = (/** @type {string} */ text) => console.error(`${now().toFixed(0).padStart(4)} s: ${text}`);
const figure = (/** @type {number} */ number) => Math.round(number).toLocaleString('en');

async function main() {
  if (Object.keys(networkInterfaces()).join() !== 'lo') throw new Error('there is more than loopback; try: run.sh');
  const [wanted, names] = [process.argv.slice(2), ROWS.map(([name]) => name)];
  if (!wanted.every((name) => names.includes(name))) throw new Error(`unknown row; try: ${names.join(' ')}`);
  for (const [name, title, needs, start, warmUp] of ROWS) {
    if (wanted.length && !wanted.includes(name)) continue;
    if (!needs.every(Boolean)) {
      notes.push(`The row ${name} is left out, because a program that it needs is missing.`);
      continue;
    }
    say(`starting ${name}`);
    const row = { name, title, contender: await start(), rounds: [], rate: 0 };
    await (warmUp === 'until steady' ? warmUntilSteady(row) : measure(row, Math.min(warmUp, Number(WARM_S))));
    // PostgreSQL's own analysis would come a minute later, in the round of another row.
    row.contender.database?.analyze();
    rows.push(row);
  }
  run(ROOT, 'sync -f .');
  for (let round = 1; round <= Number(ROUNDS); round++) {
    for (const row of round % 2 ? rows : [...rows].reverse()) row.rounds.push(await measure(row, Number(ROUND_S)));
    say(`round ${round}: ${rows.map(({ name, rate }) => `${name} ${figure(rate)}`).join(', ')}`);
  }
}

/**
 * Loads a Java server until half a minute has made an operation less than 3 % cheaper, and its compiler takes less than
 * 5 % of its CPU. The cost alone would mislead, because it also stands still while the compiler has a backlog. The
 * compiler would hardly get a turn on a full core, so meanwhile the server has both cores and few callers.
 * @param {Row} row
 */
async function warmUntilSteady(row) {
  const [began, [server]] = [now(), row.contender.servers];
  /** @type {number[]} */
  const costs = [];
  let isSteady = false;
  pin(server, `${SERVER_CORE},${LOAD_CORE}`);
  while (!isSteady && now() - began < Number(WARM_S)) {
    const { rate, cpu, compiler } = await measure(row, 9, 4);
    costs.push(cpu);
    isSteady = compiler < 5 && costs.length >= 6 && sum(costs.slice(-3)) > 0.97 * sum(costs.slice(-6, -3));
    say(`warming ${row.name}: ${figure(rate)} a second, ${figure(cpu)} us each, ${figure(compiler)} % of it compiling`);
  }
  // The last load fills the server's caches and pools for all callers.
  await measure(row, 3);
  pin(server, SERVER_CORE);
  const state = isSteady ? 'was steady' : 'was NOT YET STEADY';
  notes.push(`The row ${row.name} ${state} after a warm-up of ${figure(now() - began)} s.`);
}

/**
 * A round goes from an idle server to an idle server, so all its CPU time belongs to the operations that it counts.
 * @param {Row} row @param {number} seconds
 */
async function measure(row, seconds, connections = CONNECTIONS) {
  const { address, servers, database, operate, prepare, leadIn = 0.3 } = row.contender;
  const links = Array.from({ length: connections }, () => new Link(address));
  /** @param {number} end */
  async function loadUntil(end) {
    const callers = links.map(async (link, user) => {
      const checks = [];
      while (now() < end) checks.push(await operate(link, user));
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
    cpu: (own + ofDatabase) / counted.length,
    databaseCpu: ofDatabase / counted.length,
    memory: mebibytes(servers.flatMap(family), 'Rss'),
    databaseMemory: database?.mebibytes() ?? 0,
    compiler: (100 * ofCompiler) / (own + ofDatabase),
    others: Math.max(0, (100 * (took - own - ofDatabase - rested)) / took),
    load: (100 * load) / took,
  };
}

/** @param {number[]} numbers */
function median(numbers) {
  const sorted = [...numbers].sort((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

function print() {
  const measured = rows.filter(({ rounds }) => rounds.length);
  const heads = ['', 'a second', 'range', 'CPU, us', 'of it database', 'MiB', 'database, MiB', 'others, %', 'load, %'];
  const lines = measured.map(({ name, title, rounds }) => {
    const of = (/** @type {keyof Round} */ key) => median(rounds.map((round) => round[key]));
    const rates = rounds.map(({ rate }) => rate);
    const range = [Math.min(...rates), Math.max(...rates)].map(figure).join(' to ');
    const rest = /** @type {const} */ (['cpu', 'databaseCpu', 'memory', 'databaseMemory', 'others', 'load']);
    if (of('compiler')) notes.push(`Java's compiler took ${figure(of('compiler'))} % of the CPU of ${name}.`);
    if (of('others') > 10 || of('load') > 80) notes.push(`Do not trust the rate of ${name}: a core had other work.`);
    return [title, figure(of('rate')), range, ...rest.map(of).map(figure)];
  });
  const widths = heads.map((head, at) => Math.max(head.length, ...lines.map((line) => line[at].length)));
  for (const line of lines.length ? [heads, widths.map((width) => '-'.repeat(width)), ...lines] : []) {
    console.log(`| ${line.map((cell, at) => (at ? cell.padStart(widths[at]) : cell.padEnd(widths[0]))).join(' | ')} |`);
  }
  const versions = new Set(
    measured.flatMap(({ contender }) => [contender.version, contender.database?.version ?? []].flat()),
  );
  if (versions.size) notes.push(`The programs were ${[...versions].join(', ')}.`);
  console.log(['', ...notes].join('\n'));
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
setTimeout(end, 1000 * Number(LIMIT_S), 'it took longer than LIMIT_S');
main().then(end, end);
