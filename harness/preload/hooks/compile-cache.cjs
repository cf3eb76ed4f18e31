// Node writes its compile cache only when it exits by itself, but the harness ends it with a signal.
const { flushCompileCache } = require("module");

if (flushCompileCache) {
  // The first timer follows the program's own imports. The second catches modules that it loads later.
  for (const delay of [500, 5000]) setTimeout(flushCompileCache, delay).unref();
}
