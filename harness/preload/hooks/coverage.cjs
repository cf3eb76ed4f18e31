// Reports which files a Node process loads, and which of their functions it runs. `file_log.rs` in the
// `containment` crate describes the reports.
//
// V8 has no event for a first call, and reading its counters takes milliseconds. So this process reports
// when it exits, and when the harness asks with a signal.
"use strict";
const { existsSync, readFileSync } = require("fs");
const { fileURLToPath } = require("url");

const report = (path, word) => existsSync(`${path}/.rehearse/${word}`);

// An installed file changes only with its package, which is a reason to run everything again.
function ownPath(url) {
  if (url.startsWith("file:///") && !url.includes("/node_modules/")) return fileURLToPath(url);
}

function reportScript({ url, functions }) {
  const path = ownPath(url);
  if (!path || !existsSync(path)) return;
  const text = readFileSync(path, "utf8");
  const [whole] = functions[0].ranges;
  // Only the first report of a script has its top level. If a loader has changed the text, no offset fits.
  if (whole.startOffset === 0 && functions[0].functionName === "") {
    report(path, whole.endOffset === text.length ? "loaded" : "untraced");
    functions.shift();
  }
  let line = 1, position = 0;
  // V8 sorts the functions by their start.
  for (const { ranges: [{ startOffset, count }] } of functions) {
    for (; position < startOffset; position++) line += text[position] === "\n";
    if (count > 0) report(path, line);
  }
}

if (process.features.inspector) {
  const session = new (require("inspector").Session)();
  session.connect();
  if (require("worker_threads").isMainThread) {
    const flush = () => session.post("Profiler.takePreciseCoverage", (error, coverage) => {
      if (error) return;
      coverage.result.forEach(reportScript);
      report("", "flushed");
    });
    session.post("Profiler.enable");
    session.post("Profiler.startPreciseCoverage", { callCount: false, detailed: false });
    process.on("SIGWINCH", flush).on("exit", flush);
    report("", "deferred");
  } else {
    // A signal does not reach this thread.
    session.on("Debugger.scriptParsed", ({ params }) => ownPath(params.url) && report(ownPath(params.url), "untraced"));
    session.post("Debugger.enable");
  }
}
