// Loads the client into a context that has only the globals of a phone. React Native's and Expo's own setup code
// installs them. The engine is V8 and not Hermes, and phone-native.ts replaces the native modules.

import assert from "node:assert/strict";
import { randomFillSync } from "node:crypto";
import { EventEmitter } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname, join } from "node:path";
import vm from "node:vm";
import type * as Package from "aquifer-client";
import { blobModule, fetchModule, socketModule } from "./phone-native.ts";

const PACKAGES = process.env.PHONE_PACKAGES ?? assert.fail("PHONE_PACKAGES is not set");
const nodeRequire = createRequire(join(PACKAGES, "index.js"));
const CLIENT = createRequire(import.meta.url).resolve("aquifer-client");
const scripts = new Map<string, vm.Script>();

export interface PhoneOptions {
  /** Leaves out Expo. */
  bare?: boolean;
  /** Leaves out the polyfill of crypto.getRandomValues. */
  withoutCrypto?: boolean;
  /** Runs in the context before the client is loaded. */
  setup?: string;
}

export interface Phone {
  client: typeof Package;
  globals: typeof globalThis;
  /** The export of expo/fetch. */
  expoFetch(): typeof fetch;
  warnings: string[];
  /** The URLs that React Native's own fetch has requested. It gets no responses. */
  plainRequests: string[];
}

/** Converts a module to CommonJS without types, as Metro does. */
function compile(file: string): vm.Script {
  let source = readFileSync(file, "utf8");
  if (source.includes("@flow")) source = String(nodeRequire("flow-remove-types")(source));
  const transforms = file.endsWith(".ts") ? ["typescript", "imports"] : ["imports"];
  const { code } = nodeRequire("sucrase").transform(source, { transforms, disableESTransforms: true });
  return new vm.Script(`(function (module, exports, require) {${code}\n})`, { filename: file });
}

function resolve(name: string, from: string): string {
  const path = name.startsWith(".") ? join(dirname(from), name) : join(PACKAGES, name);
  const files = [`${path}.js`, `${path}.ts`, `${path}/index.ts`, path];
  return files.find(existsSync) ?? nodeRequire.resolve(name);
}

/** Returns a `require` for the context. `natives` has the modules to replace, by the last part of their names. */
function loader(context: vm.Context, natives: Record<string, object>): (name: string) => Record<string, unknown> {
  const modules = new Map<string, { exports: object }>();
  const load = (name: string, from: string): object => {
    const native = natives[basename(name)];
    if (native) return { __esModule: true, default: native, ...native };
    const file = resolve(name, from);
    const module = modules.get(file) ?? { exports: {} };
    if (modules.has(file)) return module.exports;
    modules.set(file, module);
    const script = scripts.get(file) ?? compile(file);
    scripts.set(file, script);
    script.runInContext(context)(module, module.exports, (other: string) => load(other, file));
    return module.exports;
  };
  return (name) => load(name, CLIENT) as Record<string, unknown>;
}

function nativeModules(context: vm.Context, plainRequests: string[]): Record<string, object> {
  const events = new EventEmitter();
  const addListener = (type: string, listener: () => void) => {
    events.on(type, listener);
    return { remove: () => events.off(type, listener) };
  };
  const blobs = blobModule();
  const expoFetch = fetchModule(vm.runInContext("(bytes) => new Uint8Array(bytes)", context));
  return {
    "expo-modules-core": { requireNativeModule: () => expoFetch },
    InitializeCore: {},
    NativeBlobModule: blobs,
    NativeEventEmitter: class {
      addListener = addListener;
    },
    NativeFileReaderModule: blobs,
    NativeMicrotasks: { queueMicrotask },
    NativeWebSocketModule: socketModule(events),
    Platform: { OS: "android" },
    RCTNetworking: { addListener, sendRequest: (...args: string[]) => plainRequests.push(args[2] ?? "") },
    TurboModuleRegistry: { get: () => null },
    types: {},
  };
}

export function startPhone({ bare, withoutCrypto, setup = "" }: PhoneOptions = {}): Phone {
  const warnings: string[] = [];
  const plainRequests: string[] = [];
  // Hermes and React Native's C++ code provide these.
  const engine = { atob, btoa, clearTimeout, performance, setTimeout, TextDecoder, TextEncoder, RN$Bridgeless: true };
  const console = { ...globalThis.console, warn: (text: string) => warnings.push(text) };
  const context = vm.createContext({ ...engine, console, __DEV__: false });
  const globals: typeof globalThis = vm.runInContext("globalThis.global = globalThis", context);
  const load = loader(context, nativeModules(context, plainRequests));
  load("react-native/Libraries/Core/setUpGlobals");
  (load("react-native/src/private/setup/setUpDOM").default as () => void)();
  for (const part of ["Timers", "XHR", "Navigator"]) load(`react-native/Libraries/Core/setUp${part}`);
  if (!bare) {
    vm.runInContext(readFileSync(join(PACKAGES, "expo/virtual/streams.js"), "utf8"), context);
    load("expo/src/winter/runtime.native");
  }
  if (!withoutCrypto) context.crypto = { getRandomValues: randomFillSync };
  vm.runInContext(setup, context);
  const client = load(`./${basename(CLIENT)}`) as typeof Package;
  const expoFetch = () => load("expo/src/winter/fetch").fetch as typeof fetch;
  return { client, globals, expoFetch, warnings, plainRequests };
}
