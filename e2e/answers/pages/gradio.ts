// Gradio brings its own page, so the harness injects this script as its user.
import { answer, expose, prompt } from "./harness.ts";

function ask(): void {
  document.querySelector("textarea")?.focus();
  document.execCommand("insertText", false, prompt);
  setTimeout(() => document.querySelector<HTMLElement>(".submit-button")?.click(), 500);
}

// Animations would take most of the run's CPU time.
const still = new CSSStyleSheet();
still.replaceSync("* { animation: none !important; transition: none !important }");
document.adoptedStyleSheets.push(still);

setInterval(() => {
  if (document.querySelector("textarea")) expose({ ask });
  answer.text = document.querySelector("[data-testid=bot]")?.textContent?.trim() ?? "";
  if (answer.text.endsWith("END")) answer.end ||= "done";
  answer.end ||= document.querySelector(".toast-body.error")?.textContent?.trim() ?? "";
}, 500);
