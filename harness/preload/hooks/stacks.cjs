// Records the stack of each write to a socket, in the format that src/stacks.rs describes.
"use strict";
const fs = require("fs"), net = require("net"), hooks = require("async_hooks");
const { findSourceMap } = require("module"), { fileURLToPath } = require("url");

const MAX_FRAMES = 60;
// A timer outlives the call that created it, so its callbacks must not inherit that line. A socket has the
// line of its latest write.
const CONTINUATIONS = new Set(["PROMISE", "TickObject", "Immediate", "Microtask", "HTTPCLIENTREQUEST", "TCPCONNECTWRAP", "GETADDRINFOREQWRAP",
  "QUERYWRAP", "TCPWRAP", "TLSWRAP"]);
const packages = (process.env.REHEARSE_PACKAGES || "").split(" ").filter(Boolean).flatMap((name) => [`/node_modules/${name}/`, `/node_modules/@${name}/`]);
const origins = new WeakMap();

function callSites() {
  const { stackTraceLimit, prepareStackTrace } = Error;
  Object.assign(Error, { stackTraceLimit: MAX_FRAMES, prepareStackTrace: (_, sites) => sites });
  const sites = new Error().stack;
  Object.assign(Error, { stackTraceLimit, prepareStackTrace });
  // The position is read now, because V8 cannot tell it once the function has been collected.
  return sites.map((site) => ({ file: site.getFileName() || "", line: site.getLineNumber(), column: site.getColumnNumber(), name: site.getFunctionName() || "" }))
    .filter(({ file }) => file.includes("/") && !file.startsWith("node:") && file !== __filename);
}

const isOwn = ({ file }) => !file.includes("/node_modules/") || packages.some((name) => file.includes(name));
const currentOrigin = () => origins.get(hooks.executionAsyncResource());

hooks.createHook({
  init(id, type, trigger, resource) {
    if (!CONTINUATIONS.has(type)) return;
    const sites = callSites();
    origins.set(resource, sites.some(isOwn) ? sites : currentOrigin());
  },
}).enable();

function format({ file, line, column, name }) {
  const mapped = findSourceMap(file)?.findEntry(line - 1, column - 1);
  if (mapped?.originalSource) [file, line] = [mapped.originalSource, mapped.originalLine + 1];
  return `${file.startsWith("file:") ? fileURLToPath(file) : file}\x1f${line}\x1f${name}\x1e`;
}

function record(line) {
  try {
    fs.appendFileSync(process.env.REHEARSE_STACKS, line);
  } catch {
    // A process that has become another user cannot reach the file, and must go on without it.
  }
}

for (const method of ["write", "end"]) {
  const original = net.Socket.prototype[method];
  net.Socket.prototype[method] = function (...parameters) {
    const start = this.bytesWritten, result = original.apply(this, parameters), end = this.bytesWritten;
    if (!(end > start) || !(this.connecting || this.localPort)) return result;
    const sites = callSites(), origin = sites.some(isOwn) ? [] : currentOrigin() || [];
    // A client such as nodemailer sends its next command from the callback for the previous reply.
    if (this._handle) origins.set(this._handle, sites.some(isOwn) ? sites : origin);
    const stack = `${sites.map(format).join("")}\x1e${origin.map(format).join("")}`;
    // One callback can flush the commands of several callers, and only the first has scheduled it.
    const callback = origin.length ? hooks.executionAsyncId() : 0;
    const save = () => record(
      `${this.localPort} ${this.remotePort} ${this.encrypted ? "tls" : "wire"} ${start} ${end} ${callback} ${stack}\n`);
    if (this.connecting) this.once("connect", save);
    else save();
    return result;
  };
}
