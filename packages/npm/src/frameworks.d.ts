// The few types of Vitest and Jest that this package uses, so that it builds without them.

declare module "vitest" {
  interface Context {
    task: { result?: { state: string; errors?: { message: string }[] } };
    onTestFinished(handler: () => Promise<void>): void;
  }
  export function beforeEach(hook: (context: Context) => Promise<void>): void;
}

declare module "jest-environment-node" {
  export class TestEnvironment {
    global: object;
  }
}
