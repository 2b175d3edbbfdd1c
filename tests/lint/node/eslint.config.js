// SPDX-License-Identifier: Apache-2.0
// The rules of ESLint. tsc checks names and types, so the rules for those are off.
import js from "@eslint/js";

const HTML_SINKS = ["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTMLUnsafe", "createContextualFragment", "srcdoc"];

export default [
  js.configs.recommended,
  {
    linterOptions: { reportUnusedDisableDirectives: "error" },
    rules: {
      "no-undef": "off",
      "no-unused-vars": ["error", { argsIgnorePattern: "^_" }],
      eqeqeq: "error",
      "max-lines-per-function": ["error", { max: 70, skipComments: true }],
      "no-eval": "error",
      "no-new-func": "error",
      "no-script-url": "error",
      "no-var": "error",
      "prefer-const": "error",
      "no-restricted-properties": [
        "error",
        ...HTML_SINKS.map((property) => ({ property, message: "Stored text must never be parsed as HTML." })),
        { object: "document", property: "cookie", message: "Tokens must stay in memory." },
      ],
    },
  },
];
