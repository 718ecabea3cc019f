// The field in which a redrive or a redelivery gets new headers.

import { h } from "../dom.js";

const headerLine = /^\s*([\w!#$%&'*+.^`|~-]+)\s*:(.*)$/;

export const headersField = () => h("label", {}, "New headers, one on each line. The other headers stay.",
  h("textarea", {
    name: "headers", rows: 2, placeholder: "Authorization: Bearer …",
    autocomplete: "off", autocapitalize: "off", spellcheck: "false",
  }));

/** Returns a body with the headers of text in the named field, or nothing if there are none. */
export function headersBody(name, text = "") {
  const headers = text.split(/\r?\n/).filter((line) => line.trim()).map((line) => {
    const [, header, value] = line.match(headerLine) ?? [];
    if (header) return [header, value.trim()];
    throw new Error(`A header must be NAME: VALUE with a valid name, got “${line.split(":")[0].slice(0, 24)}”.`);
  });
  return headers.length > 0 ? { [name]: Object.fromEntries(headers) } : undefined;
}
