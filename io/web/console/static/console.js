// Shortcuts, refresh, the values of charts, long searches, live tail, and aids to typing.  Everything else works without
// this file.
// All markup comes from the server.
"use strict";

const TAIL_ROWS_MAX = 500;
const TAIL_MS_MIN = 1000;
const TAIL_MS_MAX = 5000;
const one = (selector, root = document) => root.querySelector(selector);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function load(address) {
  // `location` has no user name and password; `fetch` rejects an address that has them.
  const target = new URL(address, location.origin + location.pathname);
  const response = await fetch(target, { headers: { "X-Refresh": "1" }, signal: AbortSignal.timeout(30000) });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (!response.ok) throw new Error(one("#error", page)?.textContent ?? response.statusText);
  return page;
}

function shortcuts() {
  let before = "";
  document.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || event.target.matches("input, select, textarea")) return;
    if (before === "g") {
      one(`[data-key="${CSS.escape(event.key)}"]`)?.click();
    } else if (event.key === "/" && one("[type=search]")) {
      event.preventDefault();
      one("[type=search]").focus();
    } else if (event.key === "j" || event.key === "k") {
      const links = [...document.querySelectorAll("tbody tr")].map((row) => one("a", row)).filter(Boolean);
      links[links.indexOf(document.activeElement) + (event.key === "j" ? 1 : -1)]?.focus();
    }
    before = before === "g" ? "" : event.key;
  });
}

async function refresh(seconds, afterwards) {
  for (;;) {
    await sleep(seconds * 1000);
    if (document.hidden || !getSelection().isCollapsed) continue;
    try {
      const page = await load(location.search);
      if (one("#live:active")) continue; // A click is under way.
      const wasOnChart = document.activeElement === one(".chart");
      for (const id of ["problems", "live", "age"]) replace(one(`#${id}`), one(`#${id}`, page));
      if (one("#missing", page)) one("#missing").replaceWith(one("#missing", page));
      afterwards();
      if (wasOnChart) one(".chart")?.focus({ preventScroll: true });
      one("#offline").hidden = true;
    } catch {
      one("#offline").hidden = false;
    }
  }
}

// Keeps the focus, open stack traces, and the scroll position of wide tables.
function replace(old, fresh) {
  const focused = old.contains(document.activeElement) && document.activeElement.getAttribute("href");
  const scrolled = [...old.querySelectorAll(".scroll")].map((table) => table.scrollLeft);
  if (old.id === "problems" && one("[open]", old)) one("details", fresh)?.setAttribute("open", "");
  const opened = [...old.querySelectorAll("details[id][open]")].map((details) => [details.id, one("pre", details).scrollTop]);
  old.replaceWith(fresh);
  for (const [id, top] of opened) {
    one(`#${id}`, fresh)?.setAttribute("open", "");
    one(`#${id} pre`, fresh)?.scrollTo(0, top);
  }
  fresh.querySelectorAll(".scroll").forEach((table, index) => (table.scrollLeft = scrolled[index] ?? 0));
  if (focused) one(`a[href="${CSS.escape(focused)}"]`, fresh)?.focus({ preventScroll: true });
}

// Shows the values of the chart's point that the mouse, a finger or the arrow keys choose.  For a screen reader, the
// chart is a slider over its points.  Returns the function that shows the choice again after a refresh.
function chartValues() {
  let mouseX = null; // While the mouse is over the chart, the choice stays under it.
  let chosenTime = null; // Otherwise it stays at this time, or follows the newest point.
  const times = () => one(".chart").dataset.times.split(";");
  const pointsOf = (line) => one("polyline", line).getAttribute("points").split(" ").map((point) => point.split(","));

  function nearest(clientX) {
    const box = one(".chart svg").getBoundingClientRect();
    const distances = pointsOf(one(".chart g")).map(([x]) => Math.abs(box.left + (x / 100) * box.width - clientX));
    return distances.indexOf(Math.min(...distances));
  }

  function show() {
    const chart = one(".chart");
    if (!chart) return;
    const newest = times().length - 1;
    if (mouseX !== null) chosenTime = times()[nearest(mouseX)];
    const isChosen = chosenTime !== null;
    const index = isChosen ? Math.max(0, times().indexOf(chosenTime)) : newest;
    for (const part of document.querySelectorAll(".readout [data-texts]")) part.textContent = part.dataset.texts.split(";")[index];
    for (const line of chart.querySelectorAll("g")) {
      const [x, y] = pointsOf(line)[index];
      one(".dot", line).setAttribute("d", isChosen ? `M${x} ${y}h0` : "");
      one(".cursor", chart).setAttribute("d", isChosen ? `M${x} 0V100` : "");
    }
    const spoken = [...one(".readout").children].map((part) => part.textContent.trim()).join(", ");
    const slider = { role: "slider", tabindex: 0, "aria-valuemin": 0, "aria-valuemax": newest, "aria-valuenow": index, "aria-valuetext": spoken };
    for (const [name, value] of Object.entries(slider)) chart.setAttribute(name, value);
  }

  function point({ target, clientX, pointerType, type }) {
    const isOnChart = target.closest?.(".chart");
    if (!isOnChart && mouseX === null && type === "pointermove") return; // A choice by key or finger stays.
    mouseX = isOnChart && pointerType === "mouse" ? clientX : null;
    chosenTime = isOnChart ? times()[nearest(clientX)] : null;
    show();
  }

  document.addEventListener("pointermove", point);
  document.addEventListener("pointerdown", point);
  document.addEventListener("keydown", (event) => {
    if (!event.target.matches(".chart") || event.ctrlKey || event.metaKey || event.altKey) return;
    const steps = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1, PageDown: -12, PageUp: 12, Home: -Infinity, End: Infinity };
    if (!(event.key in steps)) return;
    event.preventDefault();
    const index = Number(event.target.getAttribute("aria-valuenow")) + steps[event.key];
    mouseX = null;
    chosenTime = times()[Math.max(0, index)] ?? null;
    show();
  });
  show();
  return show;
}

// Continues a search that the server has paused, until its page is full, it reaches the end, or the user stops it.
function search(results) {
  const button = one("#stop");
  const rows = one(".messages tbody");
  let run = 0; // Each start and each stop counts, so that the response to a stopped search is dropped.

  function show(page) {
    const fresh = one("#results", page);
    const found = [...one(".messages tbody", fresh).rows];
    for (const link of page.querySelectorAll("#download-page a, #pinned a, #picker a")) {
      const [path, query] = link.getAttribute("href").split("?");
      const parameters = new URLSearchParams(query);
      parameters.set("cursor", results.dataset.cursor); // These links are about the page from its first row on.
      link.setAttribute("href", `${path}?${parameters}`);
    }
    for (const id of ["leaderless", "undecoded", ...(found.length ? ["picker", "replay"] : [])]) {
      const part = one(`#${id}`, page);
      if (part && one(`#${id}`)) one(`#${id}`).replaceWith(part);
      else if (part) one("#replay").before(part);
    }
    if (found.length && !rows.rows.length) one(".messages thead").replaceWith(one("thead", fresh));
    rows.append(...found);
    rows.parentElement.hidden = !rows.rows.length;
    for (const id of ["status", "onward"]) one(`#${id}`).replaceChildren(...one(`#${id}`, fresh).childNodes);
    one("#progress").max = one("#progress", fresh).max;
    one("#progress").value = one("#progress", fresh).value;
    results.lastElementChild.replaceWith(fresh.lastElementChild); // The downloads, or the text for an empty page.
    results.dataset.resume = fresh.dataset.resume ?? "";
  }

  function stop(reason) {
    run++;
    button.textContent = "Continue";
    one("#status").append(` · ${reason}`);
  }

  async function start() {
    const mine = ++run;
    button.textContent = "Stop";
    one("#status").replaceChildren(...one("#status").children);
    one("#status strong")?.after(" ");
    try {
      while (results.dataset.resume) {
        const page = await load(results.dataset.resume);
        if (mine !== run) return;
        show(page);
      }
      finish();
    } catch (error) {
      if (mine === run) stop(`interrupted: ${error.message}`);
    }
  }

  function finish() {
    run++;
    if (document.activeElement === button) one("#main").focus({ preventScroll: true });
    button.hidden = one("#progress").hidden = true;
    results.classList.remove("searching");
  }

  button.hidden = one("#progress").hidden = false;
  results.classList.add("searching");
  button.addEventListener("click", () => (run % 2 ? stop("stopped") : start()));
  one("button[data-tail]")?.addEventListener("click", finish);
  start();
}

function tail(button) {
  const status = one("#status");
  const rows = one(".messages tbody");
  let run = 0, arrived = 0, skipped = 0, remark = "";

  function show(page) {
    const batch = one("table", page);
    const fresh = [...batch.rows];
    const isRecreated = "recreated" in batch.dataset;
    if (isRecreated) {
      rows.replaceChildren(); // Their links would lead to other messages.
      arrived = skipped = 0;
      remark = " The topic was deleted and created again.";
    }
    fresh.forEach((row) => row.classList.add("arrived"));
    rows.prepend(...fresh);
    if (fresh.length || isRecreated) {
      rows.parentElement.hidden = !rows.rows.length;
      document.querySelectorAll(".nothing, #download-page, #pinned").forEach((outdated) => outdated.remove());
      if (isRecreated) document.querySelectorAll("#results > footer, #onward a").forEach((outdated) => outdated.remove());
      if (!one("#results > footer")) one("#results").append(one("footer", page));
    }
    while (rows.rows.length > TAIL_ROWS_MAX) rows.lastElementChild.remove();
    button.dataset.tail = batch.dataset.tail;
    arrived += fresh.length;
    skipped += Number(batch.dataset.skipped);
    status.textContent = `Live: ${arrived} new` + (skipped ? `, ${skipped} offsets skipped to keep up.` : ".") + remark;
    return fresh.length;
  }

  button.hidden = false;
  button.addEventListener("click", async () => {
    const mine = ++run;
    const live = mine % 2 === 1;
    button.setAttribute("aria-pressed", live);
    status.textContent = live ? "Live: waiting for messages." : "Paused.";
    for (let wait = TAIL_MS_MIN; live && mine === run; await sleep(wait)) {
      if (document.hidden) continue;
      wait = Math.min(wait * 1.2, TAIL_MS_MAX);
      try {
        const page = await load(button.dataset.tail);
        if (mine === run && show(page)) wait = TAIL_MS_MIN;
      } catch (error) {
        if (mine === run) status.textContent = `Interrupted, trying again. ${error.message}`;
      }
    }
  });
}

// Loads a topic's columns without leaving the page, so that the text of the query stays.
function workbench(sql) {
  one("#run-key").hidden = false;
  sql.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) sql.form.requestSubmit();
  });
  one(".catalog").addEventListener("click", ({ target }) => {
    if (!target.dataset.insert) return;
    sql.setRangeText(target.dataset.insert, sql.selectionStart, sql.selectionEnd, "end");
    sql.focus();
  });
  for (const topic of document.querySelectorAll("[data-columns]")) {
    topic.addEventListener("toggle", async () => {
      if (!topic.open || one("dl", topic)) return;
      one(".columns", topic).textContent = "Reading the columns…";
      try {
        const columns = one("#columns", await load(topic.dataset.columns));
        columns.removeAttribute("id");
        one(".columns", topic).replaceWith(columns);
      } catch {
        one(".columns", topic).textContent = "The columns cannot be read now.";
      }
    });
  }
}

// Fills one field of the produce form, and keeps the others.
function fillSample(event) {
  const { sample, part } = event.currentTarget.dataset;
  event.preventDefault();
  one(`#${part}`).value = sample;
  one(`#${part}_as`).value = "schema";
  one(`#${part}`).focus();
}

shortcuts();
if (one(".workbench")) workbench(one("#sql"));
document.querySelectorAll("[data-sample]").forEach((link) => link.addEventListener("click", fillSample));
one(".finder")?.addEventListener("change", ({ target }) => target.type === "checkbox" && target.form.submit());
if (one("#live")) refresh(Number(document.body.dataset.interval), chartValues());
if (one("[data-resume]")) search(one("#results"));
if (one("button[data-tail]")) tail(one("button[data-tail]"));
