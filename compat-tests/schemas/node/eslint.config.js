import js from "@eslint/js";

export default [
  js.configs.recommended,
  // TypeScript's checker finds undefined names, and knows those of browsers.
  { files: ["console/*.js"], rules: { "no-undef": "off" } },
];
