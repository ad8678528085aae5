// The example's page under esbuild, Vite's build and Vite's development server. None of them gets a plugin.
import { cpSync, readFileSync, writeFileSync } from 'node:fs';

import * as esbuild from 'esbuild';
import * as vite from 'vite';

import { openBrowser, press, serve } from './stage.mjs';

const link = await serve('node', 'server.mjs');
const browser = await openBrowser('profile');

async function logsInAt(site) {
  const page = await browser.newPage();
  await page.goto(site.resolvedUrls.local[0] + link.hash);
  await press(page, 'Enrol', '4711', /now a device/);
  await press(page, 'Sign in', '4711', /signed in as alice/);
}

const html = readFileSync('example/index.html', 'utf8').replace(/<script type="importmap">.*/, '');
cpSync('example/page.js', 'site/page.js');
writeFileSync('site/index.html', html);
const server = { host: '127.0.0.1', port: 0, proxy: { '^/(enrol|permit|challenge|verify)$': `http://127.0.0.1:${link.port}` } };

await esbuild.build({ entryPoints: ['site/page.js'], bundle: true, minify: true, outdir: 'site/esbuild' });
writeFileSync('site/esbuild/index.html', html);
await logsInAt(await vite.preview({ root: 'site', build: { outDir: 'esbuild' }, preview: server }));

await vite.build({ root: 'site' });
await logsInAt(await vite.preview({ root: 'site', preview: server }));

await logsInAt(await (await vite.createServer({ root: 'site', server })).listen());

await browser.close();
process.exit();
