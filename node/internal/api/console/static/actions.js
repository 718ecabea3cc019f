// Runs the operator's actions and reports their results.

import { actions, notice } from "./components.js";
import { h, render } from "./dom.js";
import { reload } from "./router.js";

const toastMS = 6000;
let toastTimer;

function toast(tone, title, text) {
  const element = document.getElementById("toast");
  render(element, notice(tone, title, text));
  clearTimeout(toastTimer);
  toastTimer = setTimeout(render, toastMS, element);
}

const explain = (error) => (error.status === 403 ? "This action needs an admin token. Sign out to enter another token." : error.message);

let busy = false; // a double click must not redrive a job twice

/** Runs action, which may return a message for its success, and then reloads the page. */
async function run(action, onError) {
  if (busy) return;
  busy = true;
  try {
    const message = await action();
    if (message) toast("good", "Done.", message);
  } catch (error) {
    onError(explain(error));
  }
  busy = false;
  reload();
}

/** Returns a button that runs action at once. */
export function actionButton(label, action, attributes = {}) {
  const onclick = () => run(action, (message) => toast("bad", `${label} failed:`, message));
  return h("button", { onclick, ...attributes }, label);
}

/** Opens and returns a modal form that passes its values to action. It stays open with the error if action fails. */
export function openDialog({ title, text, fields, submit, danger, action }) {
  const error = h("p", { class: "error", role: "alert" });
  const onsubmit = (event) => {
    event.preventDefault();
    run(async () => {
      const message = await action(Object.fromEntries(new FormData(event.target)));
      dialog.close();
      return message;
    }, (message) => (dialog.open ? render(error, message) : toast("bad", `${submit}:`, message)));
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
