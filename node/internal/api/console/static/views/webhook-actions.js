// The dialogs that redeliver and drop webhooks, for one job or by filter.

import { post } from "../api.js";
import { field } from "../components.js";
import { jobButton } from "./job-summary.js";
import { headersBody } from "./new-headers.js";

const redeliverText = "The node sends the stored result, and runs no job again. A pending webhook skips its backoff.";
const dropText = "A dropped webhook becomes failed, and can be redelivered until its job expires.";

const headerField = () => field("New header", { name: "header", placeholder: "Authorization: Bearer …", pattern: "[^:]+:.*", title: "NAME: VALUE", autocomplete: "off" });

const hostField = () => field("Host of the session", { name: "host", placeholder: "app.example.com", required: true, autocomplete: "off" });

const headerChanges = (header) => headersBody("webhook_headers", header);

const isUndelivered = (state) => ["pending", "failed", "rejected"].includes(state);

export function webhookButtons(job) {
  const { job_id: id, webhook: { state, last_error: error } } = job;
  return [
    isUndelivered(state) && jobButton(job, {
      title: "Send this webhook now?", text: redeliverText, submit: "Redeliver webhook", fields: error === "host_required" ? hostField : headerField,
      action: ({ header, host }) => post(`jobs/${id}/webhook/redrive`, host ? { host } : headerChanges(header)).then(() => "Queued the webhook."),
    }),
    state === "pending" && jobButton(job, {
      title: "Drop this webhook?", text: dropText, submit: "Drop webhook", danger: true,
      action: () => post(`jobs/${id}/webhook/cancel`).then(() => "Dropped the webhook."),
    }),
  ];
}

/** Returns the actions on a list of undelivered webhooks. Only one receiver may get a new header. */
export function webhookListActions(state, receiver) {
  const affects = (job) => job.webhook.state === state;
  return [
    isUndelivered(state) && {
      title: `Send the ${state} webhooks that match?`,
      text: [redeliverText, !receiver && " To set a new header, filter by receiver."],
      submit: "Redeliver webhooks", verb: "queued", noun: "webhook", path: "webhooks/redrive", list: "queued", affects,
      fields: receiver && headerField(), body: ({ header }) => headerChanges(header),
    },
    state === "pending" && {
      title: "Drop the pending webhooks that match?", text: dropText, submit: "Drop webhooks", danger: true,
      verb: "dropped", noun: "webhook", path: "jobs/cancel", list: "cancelled", parameters: { all: true },
      stored: true, affects,
    },
  ];
}
