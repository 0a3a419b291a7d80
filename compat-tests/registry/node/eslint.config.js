import js from "@eslint/js";

export default [
  js.configs.recommended,
  // This program is older than the linter. `.ci/lint` copies the other scripts of the repository into `checkout`.
  { ignores: ["checkout/compat-tests/clients/kafkajs/program.js"] },
  // TypeScript's checker finds undefined names, and knows those of browsers.
  { files: ["console/*.js"], rules: { "no-undef": "off" } },
];
