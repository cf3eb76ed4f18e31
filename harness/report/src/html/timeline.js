"use strict";
// Renders one scenario's timeline: the final message locations, the lane chart and the entry table.
const SVG = "http://www.w3.org/2000/svg";
const TRACK_HEIGHT = 18, MAX_TRACKS = 6;
// Marks and spans are serialized as arrays to save space. These are the indices of their fields.
const [SEQ, TIME, LANE, KIND, CRITICAL, TEXT, MESSAGES] = [0, 1, 2, 3, 4, 5, 6];
const [SPAN_LANE, SPAN_FROM, SPAN_UNTIL, SPAN_KIND, SPAN_TEXT, SPAN_MESSAGES] = [0, 1, 2, 3, 4, 5];
const SHAPES = {
  stage: "M-4,0 0,-4 4,0 0,4Z", sent: "M-5,4 0,-5 5,4Z", delivered: "M-5,-4 0,5 5,-4Z", deleted: "M-5,-1.5H5V1.5H-5Z",
  visible: "M-5,0 0,-5 0,-1.5 5,-1.5 5,1.5 0,1.5 0,5Z", performed: "M-4.5,-4.5H4.5V4.5H-4.5Z", started: "M-3,-5 5,0 -3,5Z",
  exited: "M-5,-3 -3,-5 0,-2 3,-5 5,-3 2,0 5,3 3,5 0,2 -3,5 -5,3 -2,0Z", signal: "M-5,-3 -3,-5 0,-2 3,-5 5,-3 2,0 5,3 3,5 0,2 -3,5 -5,3 -2,0Z",
  fault: "M1,-7 -4,1 -1,1 -2,7 4,-1 1,-1Z", injected: "M1,-7 -4,1 -1,1 -2,7 4,-1 1,-1Z", problem: "M-1.5,-6H1.5V2H-1.5ZM-1.5,4H1.5V6H-1.5Z",
};
const LEGEND = { stage: "stage reached", delivered: "received", sent: "sent", deleted: "deleted", visible: "visible again", performed: "external write", started: "process started", exited: "process exited", fault: "fault" };
const LOCATIONS = {
  client: ["at the client", "(not submitted or rejected)"], unsent: ["accepted, not sent yet", "(outbox)"], queue: ["in queue", ""], "in-flight": ["in flight at", ""],
  "dead-letters": ["in dead-letter queue", ""], parked: ["parked", "(not in any queue)"], finished: ["finished as", ""], lost: ["lost", "(deleted before finishing)"], external: ["written to", ""],
};

function makeSvg(name, attributes, ...children) {
  const element = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) {
    if (value === null || value === false) continue;
    if (key === "hue") element.style.setProperty("--hue", value);
    else element.setAttribute(key, value);
  }
  element.append(...children.filter(Boolean));
  return element;
}
const formatTime = (us) => `${(us / 1e6).toFixed(3)} s`;

function timeline(index, scenario, record, container) {
  const cited = new Set(scenario.evidence.flatMap((item) => item.entries || []));
  const view = { index, record, cited, message: null, current: null, zoom: 1 };
  view.names = record.messages;
  // An exploration does not need to correlate calls with messages, so their locations may be unknown.
  if (!run.coverage) container.append(make("h3", {}, "Final message locations"), locationList(view), ...totalsTable(record));
  container.append(make("h3", {}, "Timeline"), messagePicker(view));
  if (record.drawn_messages) container.append(make("p", { class: "hint" }, `Showing ${record.drawn_messages} of ${record.messages.length} messages, starting with those cited as evidence. Run "rehearse show" to see all of them.`));
  view.detail = make("p", { class: "entry-detail", role: "status", "aria-live": "polite" }, "Select a marker in the chart or an entry in the table.");
  view.chart = make("div", { class: "timeline" });
  container.append(zoomControls(view), view.chart, legend(), view.detail, make("h3", {}, "Entries"), (view.entries = make("div", { class: "entries", tabindex: 0, role: "region", "aria-label": "entries" })), ...logs(record));
  renderLanes(view);
  renderEntries(view);
  view.selectByFragment = (part) => selectByFragment(view, part);
  return view;
}

// Lists the messages at each location, in order from the client to the external services.
function locationList(view) {
  const order = Object.keys(LOCATIONS);
  const locations = [...view.record.locations].sort((item, other) => order.indexOf(item.kind) - order.indexOf(other.kind));
  const items = locations.map((item) => {
    const [label, hint] = LOCATIONS[item.kind];
    const known = item.messages.map(([name, times]) => [view.names.indexOf(name), name, times]).sort((first, second) => first[0] - second[0]);
    const shown = known.map(([at, name, times], position) => [make("span", { class: position < 40 ? "message-tag" : "message-tag extra", hue: hueOf(at), "data-messages": at }, times > 1 ? `${name} ×${times}` : name), " "]);
    const more = known.length - 40;
    return make("li", { class: `${item.kind} ${item.messages.length ? "" : "empty"}`, "data-location": item.kind },
      make("span", { class: "label" }, `${label} ${item.name || hint}`.trim()), make("span", { class: "count" }, `${item.messages.length} `), shown, more > 0 ? make("span", { "data-messages": "" }, `and ${more} more`) : null);
  });
  return make("ul", { class: "locations" }, items);
}

function totalsTable(record) {
  if (!record.totals.length) return [];
  const cell = (value) => make("td", { class: "number" }, value === null || value === undefined ? "–" : String(value));
  const lines = record.totals.map((item) => {
    const differs = item.observed !== null && item.reported !== null && item.observed !== item.reported;
    return make("tr", { class: differs ? "mismatch" : null }, make("td", {}, item.name), cell(item.observed), cell(item.reported));
  });
  return [make("h3", {}, "Totals"), make("table", {}, make("thead", {}, make("tr", {}, make("th", {}, "total"), make("th", {}, "observed by the proxies"), make("th", {}, "reported by the system"))), make("tbody", {}, lines))];
}

function messagePicker(view) {
  const all = [[null, "all messages"], ...view.names.slice(0, view.record.drawn_messages).map((name, at) => [at, name])];
  if (all.length > 40) {
    const select = make("select", { onchange: () => selectMessage(view, select.value === "" ? null : Number(select.value)) },
      all.map(([at, name]) => make("option", { value: at === null ? "" : at }, name)));
    view.select = select;
    return make("p", {}, make("label", {}, "Filter by message ", select));
  }
  view.chips = all.map(([at, name]) => make("button", { type: "button", class: at === null ? "" : "chip", hue: at === null ? 0 : hueOf(at), "data-message": name, "aria-pressed": String(at === null), onclick: () => selectMessage(view, at) }, name));
  return make("div", { class: "chips", role: "group", "aria-label": "Filter by message" }, view.chips);
}

function selectMessage(view, at) {
  view.message = at;
  for (const chip of view.chips || []) chip.setAttribute("aria-pressed", String(chip.dataset.message === (at === null ? "all messages" : view.names[at])));
  if (view.select) view.select.value = at === null ? "" : at;
  const root = document.getElementById(`s${view.index}`);
  for (const item of root.querySelectorAll("[data-messages]")) {
    const messages = item.dataset.messages.split(" ");
    item.classList.toggle("selected", messages.includes(String(at)));
    item.classList.toggle("filtered-out", at !== null && item.dataset.always === undefined && !messages.includes(String(at)));
  }
  renderEntries(view);
}

function zoomControls(view) {
  const zoomBy = (factor) => () => { view.zoom = Math.max(1, Math.min(256, view.zoom * factor)); renderLanes(view); };
  return make("p", { class: "chips" }, make("button", { type: "button", onclick: zoomBy(2), "aria-label": "zoom in" }, "+"),
    make("button", { type: "button", onclick: zoomBy(0.5), "aria-label": "zoom out" }, "−"), make("span", { class: "hint" }, `total duration: ${formatTime(view.record.took_us)}`));
}

// Stacks the overlapping spans of each lane into tracks. Returns each span's track and the lane heights.
function assignTracks(view) {
  const ends = view.record.lanes.map(() => []);
  const track = new Map();
  view.crowded = new Set();
  for (const span of view.record.spans) {
    if (!["in-flight", "waiting"].includes(span[SPAN_KIND])) continue;
    const free = ends[span[SPAN_LANE]];
    let at = free.findIndex((until) => until <= span[SPAN_FROM]);
    // Spans that do not fit share the last track without a label. Selecting a message reveals its spans.
    const crowded = at < 0 && free.length >= MAX_TRACKS;
    if (at < 0) at = crowded ? MAX_TRACKS - 1 : free.length;
    if (crowded) view.crowded.add(span);
    free[at] = Math.max(free[at] || 0, span[SPAN_UNTIL]);
    track.set(span, at);
  }
  return [track, ends.map((free) => TRACK_HEIGHT * Math.max(1, free.length) + 10)];
}

function renderLanes(view) {
  const { record } = view;
  const [track, heights] = assignTracks(view);
  const tops = heights.reduce((tops, height) => [...tops, tops.at(-1) + height], [18]);
  const scroll = make("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": "timeline; use the arrow keys to move between entries", onkeydown: (event) => handleTimelineKey(view, event) });
  const names = make("div", { class: "names", "aria-hidden": "true" }, make("div", { style: "height:18px" }), record.lanes.map((lane, at) => make("div", { style: `height:${heights[at]}px`, title: `${lane.kind} ${lane.name}` }, lane.name)));
  view.chart.replaceChildren(names, scroll);
  const width = Math.round(Math.max(240, scroll.clientWidth) * view.zoom), height = tops.at(-1) + 4;
  const x = (us) => 6 + (us / Math.max(1, record.took_us)) * (width - 12);
  const svg = makeSvg("svg", { width, height, role: "img", "aria-label": `timeline with ${record.lanes.length} lanes; the table below lists the same entries` }, hatches());
  const ticks = Math.max(1, Math.floor(width / 130));
  for (let tick = 0; tick <= ticks; tick++) {
    const us = (record.took_us * tick) / ticks;
    svg.append(makeSvg("text", { class: "axis", x: x(us), y: 11, "text-anchor": tick === 0 ? "start" : tick === ticks ? "end" : "middle" }, formatTime(us)));
  }
  for (const top of tops.slice(1)) svg.append(makeSvg("line", { class: "rule", x1: 0, x2: width, y1: top, y2: top }));
  for (const item of record.marks) if (item[KIND] === "step") svg.append(makeSvg("line", { class: "step", x1: x(item[TIME]), x2: x(item[TIME]), y1: 16, y2: height }, makeSvg("title", {}, item[TEXT])));
  const groups = record.lanes.map((lane) => makeSvg("g", { "data-lane": lane.name }));
  for (const span of record.spans) groups[span[SPAN_LANE]].append(drawSpan(view, span, x, tops, heights, track));
  view.marks = new Map();
  for (const item of record.marks) {
    if (["step", "counted", "scenario"].includes(item[KIND])) continue;
    const mark = drawMark(view, item, x(item[TIME]), tops[item[LANE]] + heights[item[LANE]] / 2);
    view.marks.set(item[SEQ], mark);
    groups[item[LANE]].append(mark);
  }
  svg.append(...groups);
  scroll.append(svg);
  view.scroll = scroll;
  view.x = x;
  if (view.message !== null) selectMessage(view, view.message);
  if (view.current !== null) highlight(view, view.current);
}

function hatches() {
  const hatch = (name, color, angle) => makeSvg("pattern", { id: `hatch-${name}`, width: 6, height: 6, patternUnits: "userSpaceOnUse", patternTransform: `rotate(${angle})` },
    makeSvg("rect", { width: 6, height: 6, fill: color, "fill-opacity": .15 }), makeSvg("rect", { width: 2, height: 6, fill: color, "fill-opacity": .6 }));
  return makeSvg("defs", {}, hatch("held", "var(--held)", 45), hatch("outage", "var(--outage)", -45), hatch("suspended", "var(--suspended)", 90));
}

function drawSpan(view, span, x, tops, heights, track) {
  const [lane, from, until, kind, text, messages] = span;
  const width = Math.max(1.5, x(until) - x(from));
  const slot = track.has(span) ? tops[lane] + 5 + track.get(span) * TRACK_HEIGHT + 2 : tops[lane] + 3;
  const height = track.has(span) ? TRACK_HEIGHT - 4 : heights[lane] - 6;
  const rect = makeSvg("rect", { class: kind, x: x(from), y: slot, width, height, rx: 2 }, makeSvg("title", {}, `${text}, ${formatTime(from)} to ${formatTime(until)}`));
  const label = kind === "mode" ? text : messages.map((at) => view.names[at]).join(", ");
  const fits = ["in-flight", "waiting", "mode"].includes(kind) && !view.crowded.has(span) && label.length * 6.5 < width;
  const caption = fits ? makeSvg("text", { class: "span-label", x: x(from) + 3, y: slot + 11 }, label) : null;
  if (!messages.length) return makeSvg("g", { "data-span": kind }, rect, caption);
  return makeSvg("g", { hue: hueOf(messages[0]), "data-messages": messages.join(" "), "data-span": kind }, rect, caption);
}

function drawMark(view, item, x, y) {
  const path = SHAPES[item[KIND]] || "M-.8,-3H.8V3H-.8Z";
  const classes = ["mark", item[CRITICAL] ? "critical" : "", item[MESSAGES].length ? "has-message" : "", view.cited.has(item[SEQ]) ? "cited" : ""].join(" ");
  const mark = makeSvg("g", { class: classes, transform: `translate(${x},${y})`, "data-seq": item[SEQ], "data-kind": item[KIND], "data-messages": item[MESSAGES].join(" "), hue: item[MESSAGES].length ? hueOf(item[MESSAGES][0]) : null },
    makeSvg("circle", { class: "ring", r: 8, fill: "none" }), view.cited.has(item[SEQ]) ? makeSvg("circle", { r: 9 }) : null, makeSvg("path", { d: path }), makeSvg("title", {}, `${item[SEQ]}  ${formatTime(item[TIME])}  ${item[TEXT]}`));
  if (!item[MESSAGES].length) mark.dataset.always = "";
  mark.addEventListener("click", () => highlight(view, item[SEQ], true));
  return mark;
}

const isShown = (view, item) => view.message === null || item[MESSAGES].includes(view.message) || item[KIND] === "step" || (item[CRITICAL] && !item[MESSAGES].length);

function renderEntries(view) {
  const { record } = view;
  const shown = record.marks.filter((item) => isShown(view, item));
  const body = make("tbody", {}, shown.map((item) => make("tr", { id: `s${view.index}e${item[SEQ]}`, "data-seq": item[SEQ], "data-lane": record.lanes[item[LANE]].name, onclick: () => highlight(view, item[SEQ]),
    class: [item[CRITICAL] ? "critical" : "", view.cited.has(item[SEQ]) ? "cited" : "", item[KIND] === "step" ? "step-row" : "", view.current === item[SEQ] ? "current" : ""].join(" ") },
  make("td", { class: "number" }, make("a", { href: `#s${view.index}/e${item[SEQ]}` }, String(item[SEQ])), view.cited.has(item[SEQ]) ? " ▶" : ""), make("td", { class: "number" }, formatTime(item[TIME])), make("td", {}, record.lanes[item[LANE]].name),
  make("td", {}, item[MESSAGES].map((at) => make("span", { class: "message-tag", hue: hueOf(at) }, view.names[at]))), make("td", { class: "description" }, item[TEXT]))));
  const head = make("thead", {}, make("tr", {}, ["entry", "time", "actor", "message", "event"].map((name) => make("th", { scope: "col" }, name))));
  view.shown = shown.filter((item) => view.marks.has(item[SEQ])).map((item) => item[SEQ]);
  view.entries.replaceChildren(make("table", {}, make("caption", { class: "hint" }, `Showing ${shown.length} of ${record.entries} history entries. ▶ marks the evidence for the verdict.`), head, body));
}

// Highlights an entry in the chart and the table, and shows its details.
function highlight(view, seq, scrolls) {
  const item = view.record.marks.find((mark) => mark[SEQ] === seq);
  view.current = seq;
  for (const old of [...view.chart.querySelectorAll(".current"), ...view.entries.querySelectorAll(".current")]) old.classList.remove("current");
  const mark = view.marks.get(seq);
  if (mark) {
    mark.classList.add("current");
    view.scroll.scrollLeft = view.x(item[TIME]) - view.scroll.clientWidth / 2;
  }
  const row = document.getElementById(`s${view.index}e${seq}`);
  if (row) row.classList.add("current");
  if (row && scrolls) view.entries.scrollTop = row.offsetTop - view.entries.clientHeight / 2;
  view.detail.textContent = item ? `${seq}, at ${formatTime(item[TIME])}, ${view.record.lanes[item[LANE]].name}${item[MESSAGES].length ? `, ${item[MESSAGES].map((at) => view.names[at]).join(", ")}` : ""}: ${item[TEXT]}` : `Entry ${seq} is not shown in this timeline. See the full history.`;
}

function handleTimelineKey(view, event) {
  const at = view.shown.indexOf(view.current);
  const to = { ArrowRight: at + 1, ArrowLeft: at < 0 ? view.shown.length - 1 : at - 1, Home: 0, End: view.shown.length - 1 }[event.key];
  if (event.key === "+" || event.key === "-") { view.zoom = Math.max(1, Math.min(256, view.zoom * (event.key === "+" ? 2 : 0.5))); renderLanes(view); view.scroll.focus(); }
  else if (to !== undefined && view.shown[to] !== undefined) highlight(view, view.shown[to], true);
  else return;
  event.preventDefault();
}

// Selects a message (M2) or an entry (e117) from a part of the URL fragment.
function selectByFragment(view, part) {
  const entry = /^e(\d+)$/.exec(part);
  if (entry && !view.names.includes(part)) {
    highlight(view, Number(entry[1]), true);
    view.chart.scrollIntoView({ block: "center" });
  } else if (view.names.includes(part)) selectMessage(view, view.names.indexOf(part));
}

function legend() {
  const items = Object.entries(LEGEND).map(([kind, text]) => make("li", {}, makeSvg("svg", { width: 14, height: 14, viewBox: "-7 -7 14 14", "aria-hidden": "true" }, makeSvg("path", { d: SHAPES[kind], fill: "currentcolor" })), ` ${text}`));
  const bands = [["in flight", "solid bar"], ["in a queue", "pale bar"], ["held call, outage or suspension", "hatched"]].map(([meaning, style]) => make("li", {}, `${style}: ${meaning}`));
  return make("ul", { class: "legend" }, items, bands);
}

function logs(record) {
  if (!record.logs.length) return [];
  return [make("h3", {}, "Last output of each process"), ...record.logs.map((log) => make("details", {}, make("summary", {}, `${log.process}${log.seq ? `, up to entry ${log.seq}` : ""}`), make("pre", {}, log.lines.join("\n") || "(no output)"), make("p", { class: "muted" }, `full log: ${log.path}`)))];
}
