import type { Job } from "./job.ts";

const MEMORY_BYTES = 8 << 20;
// The memory of a job without its body.
const JOB_BYTES = 2 << 10;
// An entry of the index has the offset and the length of a job in the data file.
const ENTRY_BYTES = 16;

/** What the spool needs of node:fs. An import would break the bundles of pages and phones. */
interface FileSystem {
  mkdtempSync(prefix: string): string;
  openSync(path: string, flags: string): number;
  rmSync(path: string, options: { recursive: true; force: true }): void;
  writeSync(file: number, data: Uint8Array, from: number, length: number, position: number): number;
  readSync(file: number, data: Uint8Array, from: number, length: number, position: number): number;
  closeSync(file: number): void;
}

interface Files {
  fs: FileSystem;
  index: number;
  data: number;
  end: number;
  count: number;
}

/** Finished jobs by position. In Node.js, those that exceed the memory limit go to a temporary file, and so does their index. */
export class Spool {
  readonly #memory = new Map<number, Job>();
  #bytes = 0;
  #files: Files | undefined;

  put(position: number, job: Job): void {
    const fits = this.#memory.size === 0 || this.#bytes + sizeOf(job) <= MEMORY_BYTES;
    if (!fits) this.#files ??= openFiles();
    const files = this.#files;
    if (fits || !files) {
      this.#memory.set(position, job);
      this.#bytes += sizeOf(job);
      return;
    }
    const text = new TextEncoder().encode(JSON.stringify(job));
    write(
      files.fs,
      files.index,
      new Uint8Array(Float64Array.of(files.end, text.length).buffer),
      position * ENTRY_BYTES,
    );
    write(files.fs, files.data, text, files.end);
    files.end += text.length;
    files.count++;
  }

  /** Removes a job, or returns undefined if it has not arrived. Each position is removed once. */
  pop(position: number): Job | undefined {
    const job = this.#memory.get(position);
    const files = this.#files;
    if (job) {
      this.#memory.delete(position);
      this.#bytes -= sizeOf(job);
    }
    if (job || !files) return job;
    const entry = new Float64Array(2);
    files.fs.readSync(files.index, new Uint8Array(entry.buffer), 0, ENTRY_BYTES, position * ENTRY_BYTES);
    const [offset = 0, length = 0] = entry;
    if (length === 0) return undefined;
    const text = new Uint8Array(length);
    files.fs.readSync(files.data, text, 0, length, offset);
    if (--files.count === 0) this.close();
    return JSON.parse(new TextDecoder().decode(text));
  }

  /** Deletes the files. */
  close(): void {
    const files = this.#files;
    this.#files = undefined;
    for (const file of files ? [files.index, files.data] : []) files?.fs.closeSync(file);
  }
}

function sizeOf({ result }: Job): number {
  return JOB_BYTES + (result?.body.length ?? 0) + (result?.decoded_body?.length ?? 0);
}

function openFiles(): Files | undefined {
  const { process } = globalThis as { process?: { getBuiltinModule?(name: string): unknown } };
  if (!process?.getBuiltinModule) return undefined;
  const fs = process.getBuiltinModule("node:fs") as FileSystem;
  const folder = fs.mkdtempSync(
    `${(process.getBuiltinModule("node:os") as { tmpdir(): string }).tmpdir()}/aquifer-map-`,
  );
  const files = { fs, index: fs.openSync(`${folder}/index`, "w+"), data: fs.openSync(`${folder}/data`, "w+") };
  try {
    fs.rmSync(folder, { recursive: true, force: true }); // so that a kill leaves nothing
  } catch {
    // Windows deletes the files when they are closed, but may keep their folder.
  }
  return { ...files, end: 0, count: 0 };
}

function write(fs: FileSystem, file: number, data: Uint8Array, position: number): void {
  try {
    for (let at = 0; at < data.length;) at += fs.writeSync(file, data, at, data.length - at, position + at);
  } catch (cause) {
    throw new Error(`cannot keep a result in the temporary folder until its turn: ${cause}`, { cause });
  }
}
