// Checks that the site's search finds the right page first. It runs the theme's search worker on the index that `make docs` has built.
//
//     node docs/site/search.mjs target/site
import assert from "node:assert/strict";
import console from "node:console";
import { readdirSync, readFileSync } from "node:fs";
import { argv } from "node:process";
import { runInNewContext } from "node:vm";

const FIRST_PAGES = {
  "quick start": "first-hour.html",
  quickstart: "first-hour.html",
  insync: "durability.html",
  "min.insync.replicas": "durability.html",
  "retention.ms": "topics.html",
};
// The types of the worker's messages.
const SETUP = 0;
const QUERY = 2;

const site = argv[2];
const send = startWorker();
await send({ type: SETUP, data: { ...JSON.parse(readFileSync(`${site}/search/search_index.json`, "utf8")), options: { suggest: false } } });
for (const [query, page] of Object.entries(FIRST_PAGES)) {
  const { data } = await send({ type: QUERY, data: query });
  const first = data.items[0]?.[0].location.split("#")[0];
  assert.equal(first, page, `A search for "${query}" finds ${first} first. See KEYWORDS in docs/site/hooks.py.`);
  console.log(`A search for "${query}" finds ${first} first.`);
}

/**
 * Returns a function that sends the worker a message, and returns its response.
 * @returns {(message: object) => Promise<{ data: { items: { location: string }[][] } }>}
 */
function startWorker() {
  const directory = `${site}/assets/javascripts/workers`;
  const script = readdirSync(directory).find((name) => name.endsWith(".js"));
  /** @type {Record<string, any>} */
  const scope = { console };
  scope.self = scope;
  scope.addEventListener = (/** @type {string} */ type, /** @type {unknown} */ listener) => (scope[`on${type}`] = listener);
  runInNewContext(readFileSync(`${directory}/${script}`, "utf8"), scope);
  return (data) =>
    new Promise((resolve, reject) => {
      scope.postMessage = resolve;
      scope.onmessage({ data }).catch(reject);
    });
}
