import { received, sendWith } from "./harness.ts";

const shown = new Set<string>();

setInterval(() => {
  if (!document.querySelector("input")) return; // it loads late, and the first reports make the harness type
  for (const second of document.querySelector("[data-testid=stText]")?.textContent?.match(/\d+/g) ?? []) {
    if (!shown.has(second)) received(second);
    shown.add(second);
  }
}, 500);

// Streamlit disables its widgets while it has no connection.
sendWith((text) => {
  const input = document.querySelector<HTMLInputElement>("input:enabled");
  if (!input) return;
  input.focus();
  input.selectionStart = input.value.length;
  document.execCommand("insertText", false, ` ${text}`);
  setTimeout(() => input.blur());
});
