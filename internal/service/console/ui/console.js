// The console works without this script. It adds the theme switch, the search shortcut, the live tail
// and pages that refresh themselves.
"use strict";

const refreshIntervalMs = 3000;
const tailIntervalMs = 1000;
const maxTailRows = 500;

const root = document.documentElement;
const find = (selector) => document.querySelector(selector);

function switchTheme() {
  const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  localStorage.theme = root.dataset.theme = isDark ? "light" : "dark";
}

// loadElement returns one element of another page. If that fails, it tells the user and returns null.
async function loadElement(url, selector) {
  const html = await fetch(url).then((response) => response.text()).catch(() => "");
  const element = new DOMParser().parseFromString(html, "text/html").querySelector(selector);
  find("#stale").textContent = element ? "" : "This page is out of date, because the last update failed. Reload it to see why.";
  return element;
}

// repeat runs a task while the page is visible. Runs never overlap.
function repeat(intervalMs, task) {
  setTimeout(async () => {
    if (!document.hidden) await task();
    repeat(intervalMs, task);
  }, intervalMs);
}

async function refreshLiveContent() {
  const current = find("#live");
  const fresh = await loadElement(location.href, "#live");
  if (!fresh || current.querySelector(":focus-visible, :active") || !getSelection().isCollapsed) return;
  const scrollPositions = [...current.querySelectorAll(".table")].map((table) => table.scrollLeft);
  current.replaceWith(fresh);
  fresh.querySelectorAll(".table").forEach((table, i) => (table.scrollLeft = scrollPositions[i] ?? 0));
}

async function prependNewRecords() {
  if (find("#tail").ariaPressed !== "true") return;
  const current = find("#records");
  const fresh = await loadElement(current.dataset.tail, "#records");
  if (!fresh) return;
  current.dataset.tail = fresh.dataset.tail;
  const body = current.querySelector("tbody");
  if (!body) return current.replaceWith(fresh);
  const rows = fresh.querySelectorAll("tbody tr");
  rows.forEach((row) => row.classList.add("new"));
  body.prepend(...rows);
  while (body.rows.length > maxTailRows) body.deleteRow(-1);
}

addEventListener("DOMContentLoaded", () => {
  find("#theme")?.addEventListener("click", switchTheme);
  if (find("#live")) repeat(refreshIntervalMs, refreshLiveContent);
  const tail = find("#tail");
  if (tail) {
    tail.addEventListener("click", () => (tail.ariaPressed = String(tail.ariaPressed !== "true")));
    repeat(tailIntervalMs, prependNewRecords);
  }
});

addEventListener("keydown", (event) => {
  const search = find("input[type=search]");
  if (event.key !== "/" || !search || event.target.matches("input, textarea, select")) return;
  event.preventDefault();
  search.focus();
});

root.classList.add("has-script");
if (localStorage.theme) root.dataset.theme = localStorage.theme;
