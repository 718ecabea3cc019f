// The counts of the group that the jobs list is filtered by, and the button that cancels the group.

import { openDialog } from "../actions.js";
import { get, postPage } from "../api.js";
import { code, facts, link, missingNodes, notice, tiles } from "../components.js";
import { h } from "../dom.js";
import { count, plural } from "../format.js";
import { href } from "../router.js";

const path = (group) => `groups/${encodeURIComponent(group)}`;

/** Links to the members of a group of a job's user, and to the jobs after it. */
export const groupLink = (job, group) => group && link(href("jobs", { user_id: job.user_id, group }), code(group));

/** No group is named like a dot segment, which a browser would resolve to another path. */
const isName = (group) => Boolean(group) && group !== "." && group !== "..";

/** Returns the group's counts, or the error that the node has responded with. Without a group it returns nothing. */
export async function loadGroup({ group, user_id }) {
  if (!isName(group)) return undefined;
  return get(path(group), { user_id }).catch((error) => ({ error }));
}

export function groupCounts(counts) {
  if (counts.error) return notice("warn", "The group cannot be counted:", `${counts.error.message}.`);
  return [missingNodes(counts.skipped), tiles(
    ["Members", count(counts.total), "of the group, in all regions"],
    ["Unfinished", count(counts.queued), "waiting or running"],
    ["Completed", count(counts.completed), "or refused"],
    ["Failed", count(counts.failed), "or cancelled"])];
}

export function cancelGroupButton({ group, user_id }, { queued }) {
  const onclick = () => openDialog({
    title: "Cancel this group?",
    text: ["The fleet cancels the jobs after the group, through all later stages, and then its members, whatever the ",
      "other filters are. For an hour, it also cancels each new job that names the group."],
    fields: facts([["User ID", user_id && code(user_id)], ["Group", code(group)],
      ["Unfinished members", queued >= 0 && count(queued)]]),
    submit: "Cancel group",
    danger: true,
    action: async () => {
      const { cancelled, skipped } = await postPage(`${path(group)}/cancel`, { user_id });
      const away = skipped ? ` Jobs may still run at ${skipped.join(", ")}, until the cancellation arrives there.` : "";
      return `${plural(cancelled, "job")} cancelled.${away}`;
    },
  });
  return h("button", { class: "danger", "data-key": "Cancel group", onclick }, "Cancel group");
}
