import js from "@eslint/js";
// It does not support TypeScript 7 yet, so package.json has TypeScript 6.
import typescript from "typescript-eslint";

export default [{ ignores: ["dist"] }, js.configs.recommended, ...typescript.configs.recommended];
