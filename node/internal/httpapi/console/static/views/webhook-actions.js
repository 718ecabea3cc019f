// The dialogs that redeliver and drop webhooks, for one job or by filter.

import { openDialog } from "../actions.js";
import { post, postPages } from "../api.js";
import { field } from "../components.js";
import { h } from "../dom.js";
import { inScope, scope } from "../scope.js";

const redeliverText = "The node sends the stored result, and runs no job again. A pending webhook skips its backoff.";
const dropText = "A dropped webhook becomes failed, and can be redelivered until its job expires.";

const button = (dialog) => h("button", { class: dialog.danger && "danger", onclick: () => openDialog({ ...dialog, fields: dialog.fields?.() }) }, dialog.submit);

const headerField = () => field("New header", { name: "header", placeholder: "Authorization: Bearer …", pattern: "[^:]+:.*", title: "NAME: VALUE", autocomplete: "off" });

function headerChanges(header) {
  const colon = header.indexOf(":");
  return header ? { webhook_headers: { [header.slice(0, colon).trim()]: header.slice(colon + 1).trim() } } : undefined;
}

const isUndelivered = (state) => ["pending", "failed", "rejected"].includes(state);

export function webhookButtons({ job_id: id, webhook: { state } }) {
  return [
    isUndelivered(state) && button({
      title: "Send this webhook now?", text: redeliverText, submit: "Redeliver webhook", fields: headerField,
      action: ({ header }) => post(`jobs/${id}/webhook/redrive`, headerChanges(header)).then(() => "Queued the webhook."),
    }),
    state === "pending" && button({
      title: "Drop this webhook?", text: dropText, submit: "Drop webhook", danger: true,
      action: () => post(`jobs/${id}/webhook/cancel`).then(() => "Dropped the webhook."),
    }),
  ];
}

/** Returns the buttons for a list of undelivered webhooks. The node cannot filter by duration, so such a list has none. */
export function webhookListButtons({ user_id, status, target, order_key, webhook, receiver: listed, min_seconds: minSeconds }) {
  if (!isUndelivered(webhook) || minSeconds) return [];
  const filter = (receiver) => ({ scope: scope(), user_id, status, target: target?.trim(), order_key, webhook, receiver: receiver.trim() });
  const receiverField = () => field("Receiver", { name: "receiver", value: listed, placeholder: "any host" });
  return [
    button({
      title: `Send all ${webhook} webhooks ${inScope()} that match the filters?`, text: `${redeliverText} A new header requires a receiver.`,
      submit: "Redeliver webhooks", fields: () => [receiverField(), headerField()],
      action: async ({ receiver, header }) => `Queued ${await postPages("webhooks/redrive", filter(receiver), "queued", "webhook", headerChanges(header))}.`,
    }),
    webhook === "pending" && button({
      title: `Drop all pending webhooks ${inScope()} that match the filters?`, text: dropText, submit: "Drop webhooks", danger: true, fields: receiverField,
      action: async ({ receiver }) => `Dropped ${await postPages("jobs/cancel", { ...filter(receiver), all: true }, "cancelled", "webhook")}.`,
    }),
  ];
}
