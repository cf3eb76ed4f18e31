"use strict";
// Renders the findings of an exploration, each with two sequence diagrams.
const ROW = 30, HEAD = 34;
// A diagram is never wider than this many pixels, which fit on a laptop. Longer labels are cut.
const MAX_WIDTH = 1100, MIN_LANE = 96;
// The approximate width of a character of a label, in pixels. Text is not measured, because a
// closed `details` element has no layout.
const CHARACTER = 6.9;
const RESULTS = { holds: ["passed", "✓"], broken: ["failed", "✗"], "partly-tested": ["warning", "~"], "not-tested": ["muted", "·"] };

function renderTable(id, headings, rows) {
  const section = document.getElementById(id);
  section.hidden = !rows.length;
  const head = make("tr", {}, headings.map((name) => make("th", { scope: "col" }, name)));
  const body = rows.map(([name, ...cells]) => make("tr", {}, make("th", { scope: "row" }, name), cells.map((cell) => make("td", {}, cell))));
  section.append(make("div", { class: "grid" }, make("table", {}, make("thead", {}, head), make("tbody", {}, body))));
}

function renderGuarantees() {
  renderTable("guarantees", ["guarantee", "result", "fact"], run.guarantees.map(({ name, result, fact }) => {
    const [style, symbol] = RESULTS[result];
    return [name, make("span", { class: `verdict ${style}` }, `${symbol} ${result.replace("-", " ")}`), withCode(fact)];
  }));
}

function renderJobs() {
  const link = (index) => [make("a", { href: `#f${index}`, title: run.findings[index].title }, String(index + 1)), " "];
  const findings = (job) => (job.never_ran ? withCode(`never ran: ${job.never_ran}`) : job.findings.length ? job.findings.map(link) : "none");
  renderTable("jobs", ["job", "findings"], run.jobs.map((job) => [job.name, findings(job)]));
}

// Returns a text such as "2 errors, 1 warning".
function countFindings() {
  const warnings = run.findings.filter((finding) => finding.severity === "warning").length;
  const unknown = run.findings.filter((finding) => finding.severity !== "warning" && finding.verdict === "inconclusive").length;
  return `${plural(run.findings.length - warnings - unknown, "error")}, ${unknown ? `${unknown} inconclusive, ` : ""}${plural(warnings, "warning")}`;
}

function renderFindings() {
  const section = document.getElementById("findings");
  section.hidden = !run.findings.length;
  section.append(...run.findings.map((finding, index) => {
    const facts = finding.details.flatMap((fact) => [make("dt", {}, fact.label), make("dd", {}, withCode(fact.text))]);
    const tests = finding.tests.map((test) => make("li", {}, make("a", { href: `#s${test}` }, run.scenarios[test].name)));
    const label = finding.status || (finding.verdict === "inconclusive" ? finding.verdict : finding.severity);
    const verdict = finding.verdict === "passed" && !finding.status ? "warning" : finding.verdict;
    return make("details", { class: "finding", id: `f${index}`, open: finding.verdict !== "passed" },
      make("summary", {}, verdictLabel(verdict, label), make("h3", {}, `${index + 1}. `, withCode(finding.title))),
      make("div", { class: "body" }, make("dl", {}, facts),
        make("div", { class: "diagrams" }, sequenceDiagram("With the fault", finding.with_fault)),
        finding.without_fault.events.length ? make("details", { class: "diagrams" }, make("summary", {}, "The same work without faults"), sequenceDiagram("Without faults", finding.without_fault)) : null,
        command("Rerun:", finding.rerun),
        make("details", {}, make("summary", {}, `${plural(tests.length, "test")}, each with its timeline`), make("ul", {}, tests))));
  }));
}

// Shows the parts of a text that are in backticks as code.
const withCode = (text) => text.split("`").map((part, index) => (index % 2 ? make("code", {}, part) : part));

function diagramPart(name, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  element.append(...children);
  return element;
}

// Returns the horizontal position of each participant, so that each label fits above its arrow.
function lanePositions({ participants, events }) {
  const widthOf = (text) => text.length * CHARACTER + 20;
  const boxes = participants.map((name, lane) => Math.max(widthOf(name), ...events.filter((event) => event.from === lane && event.to === lane).map((event) => widthOf(event.text))));
  const positions = [];
  for (const [lane, box] of boxes.entries()) {
    const arriving = events.filter((event) => event.from !== event.to && Math.max(event.from, event.to) === lane);
    const least = lane ? positions[lane - 1] + Math.max(MIN_LANE, (widthOf(participants[lane - 1]) + widthOf(participants[lane])) / 2 + 8) : 0;
    positions.push(Math.max(least, box / 2 + 4, ...arriving.map((event) => positions[Math.min(event.from, event.to)] + widthOf(event.text))));
  }
  return { positions, widthOf, width: Math.max(...positions.map((position, lane) => position + boxes[lane] / 2 + 4)) };
}

function sequenceDiagram(caption, diagram) {
  if (!diagram.events.length) return null;
  // Cut the labels until the diagram fits.
  let limit = 80, shown, layout;
  do {
    const cut = (text) => (text.length > limit ? `${text.slice(0, limit / 2)}…${text.slice(1 - limit / 2)}` : text);
    shown = { ...diagram, events: diagram.events.map((event) => ({ ...event, whole: event.text, text: cut(event.text) })) };
    layout = lanePositions(shown);
    limit -= 8;
  } while (layout.width > MAX_WIDTH && limit >= 24);
  const { positions, widthOf, width } = layout;
  const height = HEAD + (diagram.events.length + 0.5) * ROW;
  const box = (x, y, text) => [
    diagramPart("rect", { x: x - widthOf(text) / 2, y: y - 11, width: widthOf(text), height: 22, rx: 5 }),
    diagramPart("text", { x, y: y + 4, "text-anchor": "middle" }, text)];
  const lanes = diagram.participants.map((name, lane) => diagramPart("g", { class: "participant" },
    diagramPart("path", { d: `M${positions[lane]} 24V${height}` }), ...box(positions[lane], 13, name)));
  const rows = shown.events.map((event, row) => {
    const [from, to, y] = [positions[event.from], positions[event.to], HEAD + (row + 0.7) * ROW];
    const back = to > from ? -7 : 7;
    return diagramPart("g", { class: event.kind }, diagramPart("title", {}, event.whole), ...(event.from === event.to ? box(from, y - 4, event.text) : [
      diagramPart("path", { d: `M${from} ${y}H${to}m${back} -4L${to} ${y}l${back} 4` }),
      diagramPart("text", { x: Math.min(from, to) + 10, y: y - 6 }, event.text)]));
  });
  const description = `${caption}: ${diagram.events.map((event) => event.text).join(", ")}`;
  return make("figure", {}, make("figcaption", {}, caption),
    diagramPart("svg", { class: "sequence", width, viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": description }, ...lanes, ...rows));
}
