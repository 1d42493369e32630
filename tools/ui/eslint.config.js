import js from "@eslint/js";
import globals from "globals";

// Paths are relative to the root of the repository, where tests/run starts ESLint.
export default [
  { ignores: ["**/target/", "**/.venv/"] },
  js.configs.recommended,
  {
    rules: {
      eqeqeq: ["error", "always", { null: "ignore" }],
      "no-shadow": "error",
      "no-var": "error",
      "prefer-const": "error",
    },
  },
  { files: ["tools/ui/web/**", "tests/e2e/**"], languageOptions: { globals: globals.browser } },
];
