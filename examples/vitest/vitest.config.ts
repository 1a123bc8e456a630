import { defineConfig } from "vitest/config";

// A failing test shows what its broker saw.
export default defineConfig({ test: { setupFiles: ["ottla/vitest"] } });
