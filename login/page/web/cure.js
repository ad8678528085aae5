// Served for every service worker request. This page has no service worker, so any that a browser updates was planted by an attacker.
/** @typedef {{ url: string, navigate(url: string): Promise<unknown> }} Tab */
const worker =
  /** @type {{ skipWaiting(): void, registration: ServiceWorkerRegistration, clients: { matchAll(): Promise<Tab[]> } }} */ (
    /** @type {unknown} */ (self)
  );

async function leave() {
  await worker.registration.unregister();
  for (const name of await caches.keys()) await caches.delete(name);
  // Drop the fragment, or the browser would only scroll the fake page instead of reloading it.
  for (const tab of await worker.clients.matchAll()) void tab.navigate(tab.url.split('#')[0]);
}

addEventListener('install', () => worker.skipWaiting());
addEventListener('activate', (event) =>
  /** @type {Event & { waitUntil(work: Promise<void>): void }} */ (event).waitUntil(leave()),
);
