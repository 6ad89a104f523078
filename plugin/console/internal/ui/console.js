// The console works without this script. It adds the theme switch, local time, the search shortcut, the
// progress of a search, copying, opening a record in its list, the live tail and pages that refresh themselves.
//
// A search keeps its page loading, and stopping it ends the page early. So nothing here waits for the end of
// the document.
"use strict";

const refreshIntervalMs = 3000;
const tailIntervalMs = 1000;
const maxTailRows = 500;
const patienceMs = 5000; // A page says that it is out of date while an update takes longer.
const loadTimeoutMs = 35_000; // Above the console's own timeout.

const root = document.documentElement;
const find = (selector) => document.querySelector(selector);

function switchTheme() {
  const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  localStorage.theme = root.dataset.theme = isDark ? "light" : "dark";
}

const usesLocalTime = () => localStorage.zone !== "utc";

// formatOffset returns the distance of local time from UTC at a date, such as +01:00.
function formatOffset(date) {
  const minutes = -date.getTimezoneOffset();
  return (minutes < 0 ? "-" : "+") + new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
}

function setText(element, text) {
  if (element?.firstChild && element.textContent !== text) element.textContent = text;
}

// showTimes writes all times in the chosen zone. It leaves empty elements alone, whose text has not arrived yet.
function showTimes() {
  for (const element of document.querySelectorAll("time")) {
    const date = new Date(element.dateTime);
    const shifted = new Date(date - (usesLocalTime() ? date.getTimezoneOffset() * 60_000 : 0));
    if (!isNaN(shifted)) setText(element, shifted.toISOString().replace("T", " ").replace("Z", ""));
  }
  for (const element of document.querySelectorAll(".zone")) setText(element, usesLocalTime() ? "(local)" : "(UTC)");
  setText(find("#zone"), usesLocalTime() ? "Time: local" : "Time: UTC");
}

function switchZone() {
  localStorage.zone = usesLocalTime() ? "utc" : "local";
  showTimes();
}

// addOffsets makes typed times mean what the page shows. The broker reads a time without an offset as UTC.
function addOffsets(form, submitter) {
  for (const input of form.querySelectorAll("[data-time]")) {
    if (!usesLocalTime() || (submitter?.name === "offsets" && input.value === input.defaultValue)) continue; // Apply sends what was previewed.
    const [, day, hour = "0", rest = ":00"] = input.value.trim().match(/^(\d{4}-\d\d-\d\d)(?:[ T]+(\d\d?)(:\d\d(?::\d\d(?:[.,]\d+)?)?))?$/) ?? [];
    const time = hour.padStart(2, "0") + rest.replace(",", ".");
    const date = new Date(`${day}T${time}`);
    if (day && !isNaN(date)) input.value = `${day} ${time}${formatOffset(date)}`;
  }
}

let wasStopped = false;

// showProgress shows the newest update of a search. See progress.go.
function showProgress() {
  const update = [...document.querySelectorAll("template[data-done]")].at(-1)?.dataset;
  const [bar, text, stop, next] = find("#progress")?.children ?? [];
  if (!update || !next) return;
  const hasEnded = Boolean(update.final) || wasStopped || document.readyState === "complete";
  const wanted = (hasEnded && !update.final ? "Stopped. " : "") + update.text;
  if (text.textContent !== wanted) text.textContent = wanted;
  bar.value = update.done;
  next.href = update.next;
  stop.hidden = hasEnded;
  next.hidden = !hasEnded || !update.next;
}

function stopSearch() {
  wasStopped = true;
  window.stop();
  showProgress();
}

async function copy(button) {
  const label = (button.dataset.label ??= button.textContent);
  const text = fetch(button.dataset.copy).then((response) => (response.ok ? response.text() : Promise.reject(new Error(response.statusText))));
  try {
    if (navigator.clipboard) {
      // Safari allows the write only during the click, so it gets a promise.
      await navigator.clipboard.write([new ClipboardItem({ "text/plain": text.then((value) => new Blob([value], { type: "text/plain" })) })]);
    } else {
      // Without HTTPS, only localhost has the clipboard API.
      const area = Object.assign(document.createElement("textarea"), { value: await text });
      button.after(area);
      area.select();
      const isCopied = document.execCommand("copy");
      area.remove();
      if (!isCopied) throw new Error("refused");
    }
    button.textContent = "Copied";
  } catch {
    button.textContent = "Not copied";
  }
  setTimeout(() => (button.textContent = label), 2000);
}

let updatedAt = new Date();

function showOutOfDate(reason) {
  const since = updatedAt.toLocaleTimeString([], usesLocalTime() ? {} : { timeZone: "UTC", timeZoneName: "short" });
  find("#stale").textContent = `This page is out of date, because ${reason}. It shows the state of ${since}.`;
}

// loadPage returns another page. The result is empty if that fails.
async function loadPage(url) {
  const html = await fetch(url, { signal: AbortSignal.timeout(loadTimeoutMs) }).then((response) => response.text()).catch(() => "");
  return new DOMParser().parseFromString(html, "text/html");
}

// loadElement returns one element of another page, and shows the notices of that page. If that fails or takes long, it
// tells the user. It returns null after a failure.
async function loadElement(url, selector) {
  const slow = setTimeout(() => showOutOfDate("the node does not answer"), patienceMs);
  const page = await loadPage(url);
  clearTimeout(slow);
  const [element, notices] = [page.querySelector(selector), page.querySelector("#notices")];
  if (element) {
    updatedAt = new Date();
    find("#stale").textContent = "";
  } else {
    showOutOfDate(page.querySelector("[name=next]") ? "your session has ended; reload it to log in" : "the last update failed");
  }
  if (notices) update(find("#notices"), notices);
  return element;
}

// update makes a node equal to a fresh one. It replaces only what differs, so the focus, a selection and scroll positions
// elsewhere stay, and no page has to pause its updates for them.
function update(node, fresh) {
  if (node.nodeName !== fresh.nodeName || (node.nodeType === Node.TEXT_NODE && node.data !== fresh.data)) return node.replaceWith(fresh);
  if (node.nodeType !== Node.ELEMENT_NODE) return;
  for (const name of node.getAttributeNames()) if (name !== "open" && !fresh.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  const [children, freshChildren] = [[...node.childNodes], [...fresh.childNodes]];
  // A notice that comes or goes above the sections must not shift them, so the children are matched from the end.
  while (children.length > freshChildren.length) children.shift().remove();
  node.prepend(...freshChildren.splice(0, freshChildren.length - children.length));
  children.forEach((child, i) => update(child, freshChildren[i]));
}

// repeat runs a task while the page is visible. Runs never overlap.
function repeat(intervalMs, task) {
  setTimeout(async () => {
    if (!document.hidden) await task();
    repeat(intervalMs, task);
  }, intervalMs);
}

async function refreshLiveContent() {
  const fresh = await loadElement(location.href, "#live");
  if (fresh) update(find("#live"), fresh);
}

// settlePendingRecords shows how the transactions of listed records have ended. It begins with the oldest record, and
// stops at the first that is still pending.
async function settlePendingRecords() {
  const badges = [...document.querySelectorAll("#records details + .badge")].filter((badge) => badge.textContent === "pending");
  for (const badge of badges.reverse()) {
    const outcome = (await loadPage(badge.previousElementSibling.dataset.record)).querySelector("#record")?.dataset.outcome;
    if (outcome === "committed") badge.remove();
    else if (outcome === "aborted") Object.assign(badge, { textContent: outcome, className: "badge bad" });
    else return;
  }
}

async function prependNewRecords() {
  if (find("#tail").ariaPressed !== "true") return;
  const current = find("#records");
  const fresh = await loadElement(current.dataset.tail, "#records");
  if (!fresh) return;
  if (fresh.dataset.topicId !== current.dataset.topicId) return location.reload(); // The topic was deleted and created again.
  current.dataset.tail = fresh.dataset.tail;
  const body = current.querySelector("tbody");
  if (!body) return current.replaceWith(fresh);
  const rows = fresh.querySelectorAll("tbody tr");
  rows.forEach((row) => row.classList.add("new"));
  body.prepend(...rows);
  while (body.rows.length > maxTailRows) body.deleteRow(-1);
}

// openRecord replaces the beginning of a value by the whole record. A list has only beginnings, so that it stays small.
async function openRecord(details) {
  if (!details.open || !details.dataset.record || details.querySelector(".opened")) return;
  const record = await loadElement(details.dataset.record, "#record");
  if (!record || details.querySelector(".opened")) return;
  record.removeAttribute("id");
  record.className = "opened";
  details.append(record);
}

function toggleTail(button) {
  button.ariaPressed = String(button.ariaPressed !== "true");
  if (document.readyState === "loading") stopSearch(); // Old and new records would mix.
  find("#progress")?.remove(); // It does not count the new records.
}

// addFilter makes an export select what the fields say, also if the user has not applied them yet.
function addFilter(link) {
  const form = find("form.toolbar");
  addOffsets(form);
  const query = new URLSearchParams(new FormData(form));
  query.set("format", new URLSearchParams(link.search).get("format"));
  link.search = query;
}

// runCommand opens or closes a dialog in browsers that do not know the attribute commandfor.
function runCommand(button) {
  const dialog = document.getElementById(button.getAttribute("commandfor"));
  if (button.getAttribute("command") === "close") dialog.close();
  else dialog.showModal();
}

addEventListener("click", (event) => {
  const [button, link] = [event.target.closest("button"), event.target.closest("a")];
  if (link?.matches(".button") && link.pathname.endsWith("/export")) addFilter(link);
  if (button?.hasAttribute("commandfor") && !("commandForElement" in button)) runCommand(button);
  const actions = { theme: switchTheme, zone: switchZone, stop: stopSearch, tail: toggleTail };
  if (button) (button.dataset.copy ? copy : actions[button.id])?.(button);
});

addEventListener("toggle", (event) => openRecord(event.target), { capture: true }); // The event does not bubble.
addEventListener("submit", (event) => addOffsets(event.target, event.submitter));
addEventListener("input", (event) => {
  const apply = find("button[name=offsets]"); // It would apply the preview of the earlier fields.
  if (apply && apply.form === event.target.form) apply.disabled = true;
});
document.addEventListener("readystatechange", showProgress);

new MutationObserver(() => {
  showTimes();
  showProgress();
}).observe(root, { childList: true, subtree: true });

repeat(refreshIntervalMs, () => find("#live") && refreshLiveContent());
repeat(tailIntervalMs, () => find("#tail") && prependNewRecords());
repeat(refreshIntervalMs, () => find("#tail")?.ariaPressed === "true" && settlePendingRecords());

addEventListener("keydown", (event) => {
  const search = find("input[type=search]");
  if (event.key !== "/" || !search || event.target.matches("input, textarea, select")) return;
  event.preventDefault();
  search.focus();
});

root.classList.add("has-script");
if (localStorage.theme) root.dataset.theme = localStorage.theme;
