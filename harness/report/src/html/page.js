"use strict";
// Renders the scenario list, the filter and the details of each scenario.
const run = JSON.parse(document.getElementById("run").textContent);
const SYMBOLS = { passed: "✓", warning: "~", failed: "✗", inconclusive: "?", error: "!", invalid: "!", interrupted: "-", "not run": "-" };
const opened = new Map();

// Creates an element. Strings become text nodes and are never parsed as HTML.
function make(name, attributes = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (value === null || value === undefined || value === false) continue;
    if (key.startsWith("on")) element.addEventListener(key.slice(2), value);
    else if (key === "hue") element.style.setProperty("--hue", value);
    else element.setAttribute(key, value === true ? "" : value);
  }
  for (const child of children.flat(Infinity)) if (child !== null && child !== undefined) element.append(child);
  return element;
}
const plural = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;
const seconds = (duration) => `${duration.toFixed(2)} s`;
const state = (scenario) => (scenario.ran ? scenario.verdict : "not run");
const verdictLabel = (verdict, label) => make("span", { class: `verdict ${verdict.replace(" ", "-")}` }, `${SYMBOLS[verdict] || ""} ${label || verdict}`);
const resultLabel = (scenario) => verdictLabel(state(scenario), scenario.label);
const hueOf = (index) => Math.round((index * 137.5) % 360);

function renderHeader() {
  const counts = Object.entries(run.counts).map(([name, count]) => `${count} ${name}`).join(", ");
  const theme = make("button", { type: "button", onclick: switchTheme }, "Toggle theme");
  document.getElementById("head").append(
    make("h1", {}, `${run.coverage ? "Exploration" : "Rehearsal"} of ${run.system || "a system"}`),
    make("div", { class: "head" }, verdictLabel(run.exit || "interrupted"), make("span", {}, run.description),
      run.findings.length ? make("span", {}, countFindings()) : null,
      make("span", {}, `${plural(run.scenarios.length, run.noun)}: ${counts}`), make("span", {}, seconds(run.duration)), theme),
    ...run.warnings.map((warning) => make("p", { class: "muted" }, warning)),
    ...(run.origin ? [make("p", { class: "muted" }, run.origin)] : []),
    make("p", { class: "muted" }, `run ${run.run}, seed ${run.seed}, reports in `, make("code", {}, run.directory)));
  if (run.evidence.length) {
    const section = document.getElementById("run-errors");
    section.hidden = false;
    section.lastElementChild.append(...run.evidence.map((item) => evidence(item, null)));
  }
}

// Renders one table per process, with a row for each crash point and a column for each fault.
function renderExploration() {
  document.getElementById("list-title").textContent = "Tests";
  const [grid, coverage] = ["grid", "coverage"].map((id) => document.getElementById(id));
  const distinct = (items, key) => [...new Set(items.map(key))];
  const tests = run.scenarios.filter((test) => test.cell);
  for (const process of distinct(tests, (test) => test.feature)) {
    const own = tests.filter((test) => test.feature === process);
    const faults = distinct(own, (test) => test.cell.fault);
    const cell = (point, fault) => {
      const test = own.find(({ cell }) => cell.point === point && cell.fault === fault);
      return make("td", {}, test ? make("a", { href: `#s${test.id}`, title: test.name }, resultLabel(test)) : "·");
    };
    const rows = distinct(own, (test) => test.cell.point).map((point) => make("tr", {}, make("th", { scope: "row" }, point), faults.map((fault) => cell(point, fault))));
    const heading = make("tr", {}, [process, ...faults].map((name) => make("th", { scope: "col" }, name)));
    grid.append(make("div", { class: "grid" }, make("table", {}, make("thead", {}, heading), make("tbody", {}, rows))));
  }
  coverage.lastElementChild.append(...run.coverage.flatMap((fact) => [make("dt", {}, fact.label), make("dd", {}, fact.text)]));
  [grid.hidden, coverage.hidden] = [!tests.length, !run.coverage.length];
}

function switchTheme() {
  const root = document.documentElement;
  const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = dark ? "light" : "dark";
}

function renderList() {
  const container = document.getElementById("list");
  let feature = null;
  for (const [index, scenario] of run.scenarios.entries()) {
    if (scenario.feature !== feature) container.append(make("h3", { class: "feature" }, (feature = scenario.feature)));
    const reason = scenario.evidence.length ? scenario.evidence[0].message.split("\n")[0] : "";
    const details = make("details", { class: "scenario", id: `s${index}`, ontoggle: () => details.open && open(index) },
      make("summary", {}, resultLabel(scenario), make("span", { class: "name" }, scenario.name),
        make("span", { class: "muted" }, seconds(scenario.duration)),
        scenario.verdict === "passed" ? null : make("span", { class: "reason" }, reason)),
      make("div", { class: "body" }));
    container.append(details);
  }
}

function renderFilters() {
  const container = document.getElementById("verdicts");
  for (const name of new Set(run.scenarios.map(state))) {
    const button = make("button", { type: "button", "aria-pressed": "true", "data-verdict": name, onclick: () => {
      button.setAttribute("aria-pressed", button.getAttribute("aria-pressed") !== "true");
      applyFilter();
    } }, `${name} ${run.scenarios.filter((item) => state(item) === name).length}`);
    container.append(button);
  }
  document.getElementById("query").addEventListener("input", applyFilter);
  document.getElementById("filter").addEventListener("submit", (event) => event.preventDefault());
}

function applyFilter() {
  const words = document.getElementById("query").value.toLowerCase().split(/\s+/).filter(Boolean);
  const wanted = new Set([...document.querySelectorAll("#verdicts [aria-pressed=true]")].map((item) => item.dataset.verdict));
  let count = 0;
  for (const [index, scenario] of run.scenarios.entries()) {
    const text = [scenario.name, scenario.label, scenario.feature, scenario.location, ...scenario.tags.map((tag) => `@${tag}`), ...scenario.evidence.map((item) => item.message)].join("\n").toLowerCase();
    const shown = wanted.has(state(scenario)) && words.every((word) => text.includes(word));
    document.getElementById(`s${index}`).hidden = !shown;
    count += shown;
  }
  // Hide the heading of a feature that has no visible scenarios.
  for (const title of document.querySelectorAll("h3.feature")) {
    let next = title.nextElementSibling, any = false;
    for (; next && next.tagName === "DETAILS"; next = next.nextElementSibling) any ||= !next.hidden;
    title.hidden = !any;
  }
  document.getElementById("shown").textContent = `${count} of ${plural(run.scenarios.length, run.noun)}`;
}

function evidence(item, index) {
  const scenario = index === null ? null : run.scenarios[index];
  const step = scenario && item.step !== undefined && scenario.steps[item.step];
  const idOf = (other) => other.rule || other.finding;
  const isFirstWithId = idOf(item) && (scenario || run).evidence.find((other) => idOf(other) === idOf(item)) === item;
  const rows = (item.rows || []).map((row) => make("tr", { class: row.expected === row.actual ? null : "mismatch" },
    make("td", {}, row.name), make("td", { class: "number" }, row.expected), make("td", { class: "number" }, row.actual)));
  const links = (item.entries || []).map((seq) => [" ", make("a", { href: `#s${index}/e${seq}` }, String(seq))]);
  return make("div", { class: `evidence ${item.verdict}` }, verdictLabel(item.verdict),
    step ? make("div", { class: "muted" }, `in ${step.text} (${scenario.path}:${step.line})`) : null,
    make("pre", {}, item.message),
    rows.length ? make("table", {}, make("thead", {}, make("tr", {}, make("th", {}, "total"), make("th", {}, "expected"), make("th", {}, "actual"))), make("tbody", {}, rows)) : null,
    item.help ? make("div", { class: "help" }, `help: ${item.help}`) : null,
    isFirstWithId ? make("div", {}, "help: run ", make("code", {}, `rehearse explain ${idOf(item)}`)) : null,
    links.length && index !== null ? make("div", {}, "history entries:", links) : null);
}

function command(label, text) {
  const copy = make("button", { type: "button", onclick: async () => {
    try { await navigator.clipboard.writeText(text); copy.textContent = "copied"; } catch { copy.textContent = "copy failed; select the text instead"; }
  } }, "copy");
  return make("div", { class: "command" }, make("span", {}, label), make("code", {}, text), copy);
}

function steps(scenario) {
  const items = scenario.steps.map((step) => make("li", {}, `${step.text} `,
    step.exit && step.exit !== "passed" ? verdictLabel(step.exit) : make("span", { class: "muted" }, step.exit ? seconds(step.duration) : "did not run")));
  return [make("h3", {}, "Steps"), make("ol", { class: "steps" }, items)];
}

async function open(index) {
  if (opened.has(index)) return opened.get(index);
  const ready = renderDetails(index);
  opened.set(index, ready);
  return ready;
}

async function renderDetails(index) {
  const scenario = run.scenarios[index];
  const body = document.querySelector(`#s${index} > .body`);
  if (!run.coverage) body.append(make("p", { class: "muted" }, `${scenario.location} `, scenario.tags.map((tag) => `@${tag} `)));
  body.append(...[...scenario.evidence, ...(scenario.known || [])].map((item) => evidence(item, index)),
    ...(scenario.warnings || []).map((item) => evidence({ ...item, verdict: "warning" }, index)));
  if (scenario.rerun) body.append(command("Rerun:", scenario.rerun));
  if (scenario.show) body.append(command("View history:", scenario.show));
  if (scenario.steps.length) body.append(...steps(scenario));
  const timelineArea = make("div");
  body.append(timelineArea);
  let record = null;
  try { record = await unpack(index); } catch (error) { timelineArea.append(make("p", { class: "hint" }, `Cannot load the timeline: ${error.message}`)); }
  if (record) return timeline(index, scenario, record, timelineArea);
  if (!timelineArea.firstChild) timelineArea.append(make("p", { class: "hint" }, scenario.omitted_reason || "No timeline is available."));
  return null;
}

// Decompresses a timeline on demand, because most are never opened.
async function unpack(index) {
  const packed = document.getElementById(`t${index}`);
  if (!packed) return null;
  if (typeof DecompressionStream === "undefined") throw new Error("this browser does not support DecompressionStream");
  const bytes = Uint8Array.from(atob(packed.textContent), (char) => char.charCodeAt(0));
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
  return JSON.parse(await new Response(stream).text());
}

// Navigates to the URL fragment: a scenario (#s3), a message (#s3/M2) or an entry (#s3/e117).
async function navigate() {
  const [, index, rest] = /^#s(\d+)(?:\/(.*))?$/.exec(decodeURIComponent(location.hash)) || [];
  const details = index !== undefined && document.getElementById(`s${index}`);
  if (!details) return;
  details.hidden = false;
  details.open = true;
  const view = await open(Number(index));
  details.scrollIntoView();
  for (const part of (rest || "").split("/").filter(Boolean)) if (view) view.selectByFragment(part);
  document.documentElement.dataset.ready = location.hash;
}

function handleShortcut(event) {
  if (event.target.closest("input, select, .scroll") || event.ctrlKey || event.metaKey || event.altKey) return;
  const all = [...document.querySelectorAll("details.scenario:not([hidden]) > summary")];
  const position = all.indexOf(document.activeElement);
  if (event.key === "/") document.getElementById("query").focus();
  else if (event.key === "j") (all[position + 1] || all[0])?.focus();
  else if (event.key === "k") (all[position - 1] || all.at(-1))?.focus();
  else return;
  event.preventDefault();
}

renderHeader();
renderFindings();
renderGuarantees();
renderJobs();
if (run.coverage) renderExploration();
renderList();
renderFilters();
applyFilter();
addEventListener("hashchange", navigate);
addEventListener("keydown", handleShortcut);
navigate();
document.documentElement.dataset.drawn = "yes";
