// Only make e2e-tools installs these packages, so the linter does not have their types.
declare module "@ai-sdk/*";
