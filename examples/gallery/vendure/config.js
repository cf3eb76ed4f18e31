const path = require("path");
const { DefaultJobQueuePlugin } = require("@vendure/core");
const { EmailPlugin, FileBasedTemplateLoader, defaultEmailHandlers } = require("@vendure/email-plugin");

const mail = EmailPlugin.init({
  handlers: defaultEmailHandlers,
  templateLoader: new FileBasedTemplateLoader(path.join(__dirname, "node_modules/@vendure/email-plugin/templates")),
  transport: { type: "smtp", host: "localhost", port: 1025 },
  globalTemplateVars: { fromAddress: "shop@shop.test", verifyEmailAddressUrl: "https://shop.test/verify" },
});

module.exports = {
  apiOptions: { port: 3000 },
  authOptions: { tokenMethod: "bearer", superadminCredentials: { identifier: "admin", password: "gallery-only" } },
  dbConnectionOptions: { type: "postgres", url: "postgres://shop:shop@localhost:5432/shop" },
  paymentOptions: { paymentMethodHandlers: [] },
  plugins: [DefaultJobQueuePlugin.init({}), mail],
};
