// Builds and updates DOM nodes. A string always becomes a text node, never markup.

const svgTags = new Set(["svg", "g", "path", "circle", "rect", "text"]);
const handlers = ["onclick", "onsubmit", "onchange"];

/** Creates an element. Attributes and children that are null, undefined or false are left out. */
export function h(tag, attributes, ...children) {
  const element = svgTags.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (handlers.includes(name)) element[name] = value;
    else if (isPresent(value)) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat(Infinity).filter(isPresent));
  return element;
}

export const isPresent = (value) => value !== null && value !== undefined && value !== false;

/**
 * Makes children the content of parent. Existing nodes are updated in place, so that the focus, the text selection,
 * open details and typed input survive a refresh. An element with data-key is reused only for the same key.
 */
export function render(parent, ...children) {
  const focused = document.activeElement;
  updateChildren(parent, h("div", {}, children));
  if (focused !== document.activeElement && focused.isConnected) focused.focus({ preventScroll: true }); // its row has moved
}

const identity = (node) => `${node.nodeName} ${node.dataset?.key ?? node.classList?.[0] ?? ""}`;

function updateChildren(parent, model) {
  const unused = [...parent.childNodes];
  const nodes = [...model.childNodes].map((wanted) => {
    const index = unused.findIndex((node) => identity(node) === identity(wanted));
    return index < 0 ? wanted : update(unused.splice(index, 1)[0], wanted);
  });
  for (const node of unused) node.remove();
  nodes.forEach((node, index) => {
    if (parent.childNodes[index] !== node) parent.insertBefore(node, parent.childNodes[index] ?? null);
  });
}

function update(node, model) {
  if (node.nodeType === Node.TEXT_NODE) {
    if (node.data !== model.data) node.data = model.data;
    return node;
  }
  for (const name of node.getAttributeNames()) {
    if (!model.hasAttribute(name) && name !== "open") node.removeAttribute(name);
  }
  for (const { name, value } of model.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  for (const name of handlers) node[name] = model[name];
  updateChildren(node, model);
  return node;
}
