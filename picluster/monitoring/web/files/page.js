// Fetches the state about once a second, each time over a new connection: if the Pi that answers loses its power,
// the next request reaches the next holder, instead of waiting on the old connection.
"use strict";
const EVERY_MS = 1100; // nodes cache a snapshot for a second: this way each answer is new
const SHORTEST_MS = 400, LONGEST_MS = 5000, SILENT_MS = 1800;
const main = document.querySelector("main"), silence = document.querySelector("#silence");
let patience = SHORTEST_MS, answered = performance.now(), timer = 0;

// Replaces only what is different, so that lamps keep their blinking rhythm.
function renew(old, fresh) {
  if (old.nodeName !== fresh.nodeName || (old.dataset && old.dataset.key !== fresh.dataset.key)) return old.replaceWith(fresh);
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const name of fresh.getAttributeNames())
    if (old.getAttribute(name) !== fresh.getAttribute(name)) old.setAttribute(name, fresh.getAttribute(name));
  const before = [...old.childNodes], after = [...fresh.childNodes];
  after.forEach((child, place) => (place < before.length ? renew(before[place], child) : old.append(child)));
  before.slice(after.length).forEach((child) => child.remove());
}

async function look() {
  clearTimeout(timer);
  const asked = performance.now();
  try {
    const answer = await fetch("now", { cache: "no-store", signal: AbortSignal.timeout(patience) });
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    renew(main, page.querySelector("main"));
    document.title = main.dataset.title;
    answered = performance.now();
    patience = Math.max(SHORTEST_MS, 3 * (answered - asked));
  } catch {
    patience = Math.min(2 * patience, LONGEST_MS);
  }
  const silent_ms = performance.now() - answered;
  silence.hidden = silent_ms < SILENT_MS;
  silence.textContent = `no Pi answers, for ${Math.round(silent_ms / 1000)} s now`;
  document.documentElement.classList.toggle("silent", !silence.hidden);
  if (!document.hidden) timer = setTimeout(look, Math.max(0, EVERY_MS - (performance.now() - asked)));
}

document.addEventListener("visibilitychange", () => {
  if (document.hidden) return;
  answered = performance.now(); // a hidden page sends no requests
  look();
});
timer = setTimeout(look, EVERY_MS);
