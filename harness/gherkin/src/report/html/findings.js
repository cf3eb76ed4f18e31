"use strict";
// Renders the findings of an exploration, each with two sequence diagrams.
const ROW = 30, HEAD = 34, MIN_LANE = 96;
// The approximate width of a character of a label, in pixels. Text is not measured, because a
// closed `details` element has no layout.
const CHARACTER = 6.9;

function renderJobs() {
  if (!run.jobs.length) return;
  const link = (index) => make("div", {}, make("a", { href: `#f${index}`, title: run.findings[index].title }, run.findings[index].shape || "other"));
  const rows = run.jobs.map((job) => make("tr", {},
    make("th", { scope: "row" }, job.name),
    make("td", {}, job.effects.join(", ")),
    make("td", {}, job.survived.join(", ")),
    make("td", {}, job.findings.map(link)),
    make("td", {}, withCode(job.untested))));
  const headings = ["Job", "Effects", "Survived", "Findings", "Not tested"].map((name) => make("th", { scope: "col" }, name));
  const section = document.getElementById("jobs");
  section.hidden = false;
  section.append(make("div", { class: "grid" }, make("table", {}, make("thead", {}, make("tr", {}, headings)), make("tbody", {}, rows))));
}

function renderFindings() {
  const section = document.getElementById("findings");
  section.hidden = !run.findings.length;
  section.append(...run.findings.map((finding, index) => {
    const facts = finding.details.flatMap((fact) => [make("dt", {}, fact.label), make("dd", {}, withCode(fact.text))]);
    const tests = finding.tests.map((test) => make("li", {}, make("a", { href: `#s${test}` }, run.scenarios[test].name)));
    const label = finding.status || (finding.verdict === "failed" ? finding.owner : finding.verdict);
    return make("details", { class: "finding", id: `f${index}`, open: finding.verdict !== "passed" },
      make("summary", {}, verdictLabel(finding.verdict, label), make("h3", {}, withCode(finding.title))),
      make("div", { class: "body" }, make("dl", {}, facts),
        make("div", { class: "diagrams" }, sequenceDiagram("With the fault", finding.with_fault), sequenceDiagram("Without faults", finding.without_fault)),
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
  const { positions, widthOf, width } = lanePositions(diagram);
  const height = HEAD + (diagram.events.length + 0.5) * ROW;
  const box = (x, y, text) => [
    diagramPart("rect", { x: x - widthOf(text) / 2, y: y - 11, width: widthOf(text), height: 22, rx: 5 }),
    diagramPart("text", { x, y: y + 4, "text-anchor": "middle" }, text)];
  const lanes = diagram.participants.map((name, lane) => diagramPart("g", { class: "participant" },
    diagramPart("path", { d: `M${positions[lane]} 24V${height}` }), ...box(positions[lane], 13, name)));
  const rows = diagram.events.map((event, row) => {
    const [from, to, y] = [positions[event.from], positions[event.to], HEAD + (row + 0.7) * ROW];
    const back = to > from ? -7 : 7;
    return diagramPart("g", { class: event.kind }, ...(event.from === event.to ? box(from, y - 4, event.text) : [
      diagramPart("path", { d: `M${from} ${y}H${to}m${back} -4L${to} ${y}l${back} 4` }),
      diagramPart("text", { x: Math.min(from, to) + 10, y: y - 6 }, event.text)]));
  });
  const description = `${caption}: ${diagram.events.map((event) => event.text).join(", ")}`;
  return make("figure", {}, make("figcaption", {}, caption),
    diagramPart("svg", { class: "sequence", width, height, role: "img", "aria-label": description }, ...lanes, ...rows));
}
