// Runs the operator's actions and reports their results.

import { actions, notice } from "./components.js";
import { h, render } from "./dom.js";
import { reload } from "./router.js";

const toastMS = 6000;
const aimMS = 3000;
let toastTimer;

/** Shows the result of an action. A warning or a failure stays for longer. */
export function toast(tone, title, ...text) {
  const element = document.getElementById("toast");
  render(element, notice(tone, title, text));
  clearTimeout(toastTimer);
  toastTimer = setTimeout(render, tone === "good" ? toastMS : 4 * toastMS, element);
}

const explain = (error) => (error.status === 403 ? "This action needs an admin token. Sign out to enter another token." : error.message);

const running = new Set(); // a double click must not redrive a job twice

/** Runs action, and then reloads the page. action may return a message, or the node's { summary, warnings }. */
async function run(id, action, onError) {
  if (running.has(id)) return;
  running.add(id);
  try {
    const result = await action();
    const { summary = result, warnings = [] } = result ?? {};
    if (warnings.length > 0) toast("warn", summary, `But ${warnings.map(({ text }) => text).join("; ")}.`);
    else if (summary) toast("good", "Done.", summary);
  } catch (error) {
    onError(explain(error), error.status === 0); // without a response, the node may have acted
  }
  running.delete(id);
  reload();
}

/** Returns a button that runs action at once. It ignores the second click of a double click, which may hit its successor. */
export function actionButton(label, action, attributes = {}) {
  const id = attributes["aria-label"] && `${attributes["aria-label"]} ${attributes["data-key"]}`;
  const onError = (message, lost) => (lost
    ? toast("warn", `${label}: the outcome is unknown,`, `because ${message}. Check the page before you repeat it.`)
    : toast("bad", `${label} failed:`, message));
  const onclick = (event) => event.detail < 2 && run(id ?? event.currentTarget, action, onError);
  return h("button", { onclick, ...attributes }, label);
}

let aimedAt = 0;
const shownLists = new Map();
addEventListener("pointermove", ({ target }) => { aimedAt = target.closest?.(".notice, td .actions") ? Date.now() : 0; });
addEventListener("hashchange", () => shownLists.clear());

/** Returns the items of a list with buttons. While the pointer aims at one, no item comes, goes or changes its place. */
export function steady(name, items, key) {
  const fresh = new Map(items.map((item) => [key(item), item]));
  const held = Date.now() - aimedAt < aimMS && shownLists.get(name)?.map((item) => fresh.get(key(item)) ?? item);
  shownLists.set(name, held || items);
  return held || items;
}

/** Opens and returns a modal form that passes its values to action. It stays open with the error if action fails. */
export function openDialog({ title, text, fields, submit, danger, action }) {
  const error = h("p", { class: "error", role: "alert" });
  const onsubmit = (event) => {
    event.preventDefault();
    run(dialog, async () => {
      const message = await action(Object.fromEntries(new FormData(event.target)));
      dialog.close();
      return message;
    }, (message, lost) => {
      const text = lost && !message.includes("unknown") ? `The outcome is unknown: ${message}.` : message;
      return dialog.open ? render(error, text) : toast("bad", `${submit}:`, text);
    });
  };
  const dialog = h("dialog", { "aria-label": title }, h("form", { class: "form", onsubmit },
    h("h2", {}, title), h("p", { class: "muted" }, text), fields, error,
    actions(
      h("button", { type: "button", onclick: () => dialog.close() }, "Close"),
      h("button", { class: danger ? "danger" : "primary" }, submit))));
  dialog.onclose = () => dialog.remove();
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}
