// The first start creates the tables, the default channel and the administrator.
const config = require("./config");

config.dbConnectionOptions.synchronize = true;
require("@vendure/core").bootstrap(config).then((server) => server.close()).then(() => process.exit());
