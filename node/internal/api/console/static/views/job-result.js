// The response of a finished job, and its download.

import { actionButton } from "../actions.js";
import { download, get, save } from "../api.js";
import { actions, card, code, facts } from "../components.js";
import { h } from "../dom.js";
import { maskHeader } from "../secrets.js";
import { statusCode } from "./job-summary.js";

// The target chooses the content type, so only these become the extension of a file.
const knownTypes = /[/+-](json|ndjson|jsonl|xml|html|csv|pdf|svg|png|jpeg|gif|webp|wav|mp4|zip|gzip|tar)\b/i;
const codingSuffixes = { gzip: ".gz", "x-gzip": ".gz", deflate: ".zz", br: ".br", zstd: ".zst" };

export function headerList(values) {
  const pairs = Object.entries(values ?? {}).sort().map(([name, value]) => [name, code(maskHeader(name, value))]);
  return pairs.length > 0 ? facts(pairs) : h("p", { class: "muted" }, "No headers.");
}

/** Shows a result of which the page has loaded only the start. */
export function resultCard({ job_id: id, result }) {
  const text = result.decoded_body ?? (result.body_encoding ? null : result.body);
  const aside = actions(statusCode(result.response_status),
    result.body !== "" && actionButton("Download", () => saveResult(id, result)));
  return card({ title: "Response", aside, footer: describeBody(result) },
    headerList(result.headers), text ? h("pre", { class: "body", tabindex: 0 }, text) : null);
}

function describeBody(result) {
  const carrier = result.headers?.["X-Aquifer-Cluster-Carrier"];
  const isCut = result.body_truncated || result.decoded_truncated;
  if (isCut && !result.body) return "The node has not kept the body.";
  if (carrier) return `${carrier} carried this stream${isCut ? ", so only its start is stored" : ""}.`;
  if (result.body_encoding && !result.decoded_body) return "The body is not text. Download saves it as a file.";
  return [
    result.decoded_body && "The body is shown decompressed.",
    isCut && "Only its start is shown. Download saves all that the node has kept.",
  ].filter(Boolean).join(" ");
}

const extension = (type) => type.split(";")[0].match(knownTypes)?.[1].toLowerCase().replace("gzip", "gz")
  ?? (type.startsWith("text/") ? "txt" : "bin");

/** Saves the whole body, decompressed. */
async function saveResult(id, { content_type: type }) {
  const name = `${id}.${extension(type)}`;
  try {
    await download(`jobs/${id}/response`, name);
    return `Saved ${name}.`;
  } catch (error) {
    // The response of a call needs its API key or an admin token (403), and must be whole (410) and decodable (502).
    if (![403, 410, 502].includes(error.status)) throw error;
    return saveStored(id, extension(type));
  }
}

/** Saves the body as the job has it, which may be compressed or cut off. The file's name says so. */
async function saveStored(id, extension) {
  const { result } = await get(`jobs/${id}`).catch(({ message }) => Promise.reject(new Error(message)));
  const bytes = result.body_encoding ? Uint8Array.from(atob(result.body), (c) => c.charCodeAt(0)) : result.body;
  const suffix = codingSuffixes[result.headers?.["Content-Encoding"]?.toLowerCase()] ?? "";
  const name = `${id}${result.body_truncated ? ".partial" : ""}.${extension}${suffix}`;
  save(new Blob([bytes]), name);
  const warnings = result.body_truncated ? [{ text: "the node has kept only the start of the body" }] : [];
  return { summary: `Saved ${name}.`, warnings };
}
