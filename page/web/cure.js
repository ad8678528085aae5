// The answer to every request for a service worker. This page has none, so one that a browser updates was planted in a break-in.
/** @typedef {{ url: string, navigate(url: string): Promise<unknown> }} Tab */
const worker = /** @type {{ skipWaiting(): void, registration: ServiceWorkerRegistration, clients: { matchAll(): Promise<Tab[]> } }} */ (
  /** @type {unknown} */ (self)
);

async function leave() {
  await worker.registration.unregister();
  for (const name of await caches.keys()) await caches.delete(name);
  // Without the fragment, which would only scroll the false page.
  for (const tab of await worker.clients.matchAll()) void tab.navigate(tab.url.split('#')[0]);
}

addEventListener('install', () => worker.skipWaiting());
addEventListener('activate', (event) => /** @type {Event & { waitUntil(work: Promise<void>): void }} */ (event).waitUntil(leave()));
