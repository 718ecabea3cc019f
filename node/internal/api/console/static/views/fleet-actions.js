// The commands for whole nodes and regions: reload, takeover, forget, held jobs, drain and resume.

import { openDialog } from "../actions.js";
import { postPage } from "../api.js";
import { h } from "../dom.js";
import { plural } from "../format.js";
import { href } from "../router.js";
import { setScope } from "../scope.js";

const checkbox = (name, text) => h("label", {}, h("span", {}, h("input", { type: "checkbox", name, value: "true" }), " ", text));
const alsoLocalJobs = () => checkbox("all", "Also move the jobs for loopback and private addresses, which may mean another server there");

/** Returns a button whose dialog posts its fields to path. describe turns the response into the action's result. */
function command(label, subject, { path, describe, fields, ...dialog }) {
  const onclick = () => openDialog({
    danger: true, submit: label, fields: fields?.(), ...dialog,
    action: (values) => postPage(path, values).then(describe),
  });
  return h("button", { onclick, "aria-label": `${label} ${subject}`, "data-key": label }, label);
}

function describeMove({ jobs, left, uncopied, obstacles = [] }, summary = `Moved ${plural(jobs, "job")}.`) {
  const texts = [...obstacles, uncopied > 0 && `no other node can run the ${plural(uncopied, "job")} without a copy`];
  return { summary: `${summary} Jobs left: ${left}.`, warnings: texts.filter(Boolean).map((text) => ({ text })) };
}

export const reloadButton = () => command("Reload configuration", "of all nodes", {
  title: "Reload the configuration of all nodes?",
  text: "Each node reads its own YAML file, tokens and certificates again. It keeps a file's old contents if the new ones are invalid.",
  fields: () => checkbox("force", "Apply a file even if it leaves a working route without a working backend"),
  danger: false,
  path: "fleet/reload",
  describe: ({ nodes }) => ({
    summary: `Reloaded ${nodes.filter((n) => !n.error).length} of ${plural(nodes.length, "node")}.`,
    warnings: nodes.flatMap(({ node, region, error, warnings = [] }) =>
      [error ?? [], warnings].flat().map((text) => ({ text: `${node ?? `region ${region}`}: ${text}` }))),
  }),
});

/** Returns the commands for a node that does not respond. */
export const absentNodeButtons = ({ id, jobs }) => [
  command("Take over", id, {
    title: `Take over the jobs of ${id}?`,
    text: "Other nodes run the jobs that have a copy. Do this only if the node is dead, or an attempt may run twice.",
    fields: alsoLocalJobs,
    path: `cluster/takeover/${encodeURIComponent(id)}`,
    describe: (taken) => (taken.move ? describeMove(taken.move) : `Took over ${plural(taken.jobs, "job")}.`),
  }),
  forgetButton({ id, jobs }),
];

export const forgetButton = ({ id, jobs }) => command("Forget", id, {
  title: `Give up what ${id} holds?`,
  text: [jobs > 0 && `Its last report showed ${plural(jobs, "job")}. `,
    "The fleet stops waiting for the jobs and transcripts on its disk. Do this only if that disk is gone."],
  path: `cluster/forget/${encodeURIComponent(id)}`,
  describe: ({ jobs: lost, transcripts = 0 }) => `Gave up ${plural(lost, "job")} and ${plural(transcripts, "transcript")}.`,
});

/** Returns the commands for the jobs that this node has found in the store of another. */
export const heldJobButtons = (held) => [
  command("Adopt", "the held jobs", {
    title: `Run ${plural(held, "held job")}?`,
    text: "Do this if the store's former node is gone. If it still runs, the jobs may run twice.",
    path: "cluster/held/adopt",
    describe: ({ jobs }) => `Adopted ${plural(jobs, "job")}.`,
  }),
  command("Drop", "the held jobs", {
    title: `Delete ${plural(held, "held job")}?`,
    text: "Do this if the store is a copy, and its former node runs them. This node sends no webhooks for them.",
    path: "cluster/held/drop",
    describe: ({ jobs }) => `Dropped ${plural(jobs, "job")}.`,
  }),
];

/** Returns the command that fits a region's state in GET /fleet/health, if there is one. */
export function regionButton({ name, state, nodes }, regions) {
  const path = (verb) => `regions/${encodeURIComponent(name)}/${verb}`;
  const held = nodes.reduce((sum, node) => sum + (node.jobs ?? 0), 0);
  const jobs = plural(held, "job");
  if (state === "asleep" && held === 0) return null;
  switch (state) {
    case "live":
      return command("Drain", name, {
        title: `Drain region ${name}?`,
        text: `It takes no more work until you resume it, and hands its ${jobs} to the nearest region.`,
        fields: alsoLocalJobs,
        path: path("drain"),
        describe: (move) => describeMove(move, `Region ${name} is draining.`),
      });
    case "drained":
      return command("Resume", name, {
        title: `Resume region ${name}?`,
        text: "It takes work again. The jobs that have moved do not return.",
        danger: false,
        path: path("resume"),
        describe: () => `Region ${name} takes work again.`,
      });
    case "lost":
    case "asleep":
      if (regions.some((region) => region.nodes.some((node) => node.copies?.holder))) { // they were lost with the region
        return h("a", { class: "button", href: href("cluster"), onclick: () => setScope("fleet") }, "Show its nodes");
      }
      return command("Take over", name, {
        title: `Take over region ${name}?`,
        text: `This region runs those of its ${jobs} that have a copy in Valkey. Do this only if its nodes are dead, or an attempt may run twice.`,
        fields: alsoLocalJobs,
        path: path("takeover"),
        describe: describeMove,
      });
  }
}
