// Turns the rounds into the tables of docs/design/performance.md, and into notes on how far they can be trusted.

/** @import { Round, Row } from './main.js' */

/** The tables of ratios. Each line has its title, our row, and the row of each of the table's peers. */
const COMPARISONS = [
  {
    peers: ["Vault with a policy's token", 'Vault with the root token'],
    lines: [
      ['share with proof and encryption', 'share', 'vault', 'vault-root'],
      ['plain share', 'share-plain', 'vault', 'vault-root'],
    ],
  },
  {
    peers: ['stripped Keycloak', 'Keycloak with production settings', 'the other build'],
    lines: [
      ['code flow', 'pg-tls', 'keycloak', 'keycloak-site', 'pg-tls-against'],
      ['single sign-on', 'sso', 'keycloak-sso', 'keycloak-site-sso', 'sso-against'],
      ['refresh', 'refresh', 'keycloak-refresh', 'keycloak-site-refresh', 'refresh-against'],
    ],
  },
];

/** A whole number with at most three significant digits. @param {number} number */
export const figure = (number) => Math.round(number).toLocaleString('en', { maximumSignificantDigits: 3 });

/** @param {Row[]} rows The rows that have at least one round. @returns {string[]} */
export function report(rows) {
  if (!rows.length) return [];
  const versions = new Set(
    rows.flatMap(({ contender }) => [contender.version, contender.database?.version ?? []].flat()),
  );
  const compared = COMPARISONS.flatMap((comparison) => ratios(rows, comparison));
  return [...costs(rows), ...compared, ...rows.map(conditions), `The programs were ${[...versions].join(', ')}.`];
}

/** @param {Row[]} rows */
function costs(rows) {
  const heads = ['', 'per second', 'range', 'CPU, us', 'of it in the database', 'memory, MiB', 'database, MiB'];
  const columns = /** @type {const} */ (['cpu', 'databaseCpu', 'memory', 'databaseMemory']);
  const lines = rows.map((row) => {
    const rates = row.rounds.map(({ rate }) => rate);
    const cells = columns.map((key) => typical(row, key)).map((value) => (value ? figure(value) : ''));
    return [row.title, figure(median(rates)), range(rates, figure), ...cells];
  });
  return table(heads, lines);
}

/** @param {Row[]} rows @param {(typeof COMPARISONS)[number]} comparison */
function ratios(rows, comparison) {
  const lines = comparison.lines.map(([title, ...names]) => {
    const [ours, ...peers] = names.map((name) => rows.find((row) => row.name === name));
    return [title, ...peers.map((peer) => (ours && peer ? ratio(ours, peer) : ''))];
  });
  const filled = lines.filter(([, ...cells]) => cells.some(Boolean));
  const heads = comparison.peers.map((peer) => `relative to ${peer}`);
  return table(['our throughput for the same CPU', ...heads], filled);
}

/** The machine's speed drifts, so each round has a ratio of its own. @param {Row} ours @param {Row} peer */
function ratio(ours, peer) {
  // A run that ended early may have given one row a round more than the other.
  const all = ours.rounds.slice(0, peer.rounds.length).map((round, at) => peer.rounds[at].cpu / round.cpu);
  const show = (/** @type {number} */ number) => number.toFixed(2);
  return `${show(median(all))} (${range(all, show)})`;
}

/** @param {Row} row */
function conditions(row) {
  const [others, load, compiler] = /** @type {const} */ (['others', 'load', 'compiler']).map((key) =>
    typical(row, key),
  );
  const parts = [`${row.rounds.length} rounds`, `others ${figure(others)} %`, `load ${figure(load)} %`];
  if (compiler) parts.push(`Java's compiler ${figure(compiler)} %`);
  const warning = others > 10 || load > 80 ? ' Do not trust its rate: a core had other work.' : '';
  return `${row.name}: ${parts.join(', ')}.${warning}`;
}

/** @param {string[]} heads @param {string[][]} lines */
function table(heads, lines) {
  const line = (/** @type {string[]} */ cells) => `|${cells.map((cell) => (cell ? ` ${cell} |` : ' |')).join('')}`;
  return lines.length ? [line(heads), `|${'---|'.repeat(heads.length)}`, ...lines.map(line), ''] : [];
}

/** @param {Row} row @param {keyof Round} key */
const typical = (row, key) => median(row.rounds.map((round) => round[key]));

/** @param {number[]} numbers @param {(number: number) => string} show */
const range = (numbers, show) => `${show(Math.min(...numbers))} to ${show(Math.max(...numbers))}`;

/** @param {number[]} numbers */
function median(numbers) {
  const sorted = numbers.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}
