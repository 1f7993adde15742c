// A minimal virtual DOM. `h` describes elements, and `render` patches the DOM in place, which keeps focus, selection and scroll position.
//
// Text from users only becomes text nodes and attribute values. No string is ever parsed as markup.

/**
 * The content of an element. Null, undefined and booleans render nothing.
 * @typedef {string | number | boolean | null | undefined | Description | any[]} Child
 */
/** @typedef {{tag: string, props: Record<string, any>, children: (string | Description)[]}} Description */

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = new Set(["svg", "g", "path", "rect", "circle", "line", "polyline", "text", "title", "use", "defs", "pattern"]);
/** Properties that the user also changes. They are set only when the description changes, so that typing is never undone. */
const USER_EDITED_PROPERTIES = new Set(["value", "checked", "selected"]);

/**
 * Describes an element. In `props`, `key` identifies it among its siblings, `on...` are event listeners, and `style` is an object. True
 * adds an attribute and false removes it. `focus: true` focuses the element when it is created.
 * @param {string} tag
 * @param {Record<string, any> | null} [props]
 * @param {...Child} children
 * @returns {Description}
 */
export function h(tag, props, ...children) {
  return { tag, props: props ?? {}, children: flat(children) };
}

/**
 * Updates the children of `parent` to match the descriptions.
 * @param {Element} parent
 * @param {...Child} children
 */
export function render(parent, ...children) {
  patchChildren(parent, flat(children));
}

/** @param {any[]} children @returns {(string | Description)[]} */
function flat(children) {
  /** @type {(string | Description)[]} */
  const found = [];
  for (const child of children.flat(5)) {
    if (child === null || child === undefined || child === false || child === true || child === "") continue;
    found.push(typeof child === "object" ? child : String(child));
  }
  return found;
}

/** The description that each DOM node was last rendered from. @type {WeakMap<Node, Description>} */
const drawn = new WeakMap();

/** @param {Element} parent @param {(string | Description)[]} children */
function patchChildren(parent, children) {
  /** @type {Map<string, ChildNode>} */
  const keyed = new Map();
  for (const node of parent.childNodes) {
    const key = drawn.get(node)?.props.key;
    if (key !== undefined) keyed.set(key, node);
  }
  /** @type {ChildNode | null} */
  let next = parent.firstChild;
  for (const child of children) {
    const found = typeof child === "object" && child.props.key !== undefined ? keyed.get(child.props.key) : unkeyed(next);
    if (found && canReuse(found, child)) {
      if (found === next) next = next.nextSibling;
      else parent.insertBefore(found, next);
      patch(found, child);
    } else {
      parent.insertBefore(create(child, parent), next);
    }
  }
  while (next) {
    const after = next.nextSibling;
    next.remove();
    next = after;
  }
}

/** @param {ChildNode | null} node */
function unkeyed(node) {
  return node && drawn.get(node)?.props.key === undefined ? node : null;
}

/** @param {ChildNode} node @param {string | Description} child */
function canReuse(node, child) {
  if (typeof child === "string") return node.nodeType === Node.TEXT_NODE;
  const old = drawn.get(node);
  return old !== undefined && old.tag === child.tag && old.props.key === child.props.key;
}

/** @param {string | Description} child @param {Element} parent @returns {ChildNode} */
function create(child, parent) {
  if (typeof child === "string") return document.createTextNode(child);
  const isSvg = SVG_TAGS.has(child.tag) && (child.tag === "svg" || parent.namespaceURI === SVG);
  const element = isSvg ? document.createElementNS(SVG, child.tag) : document.createElement(child.tag);
  drawn.set(element, { tag: child.tag, props: { key: child.props.key }, children: [] });
  patch(element, child);
  if (child.props.focus) queueMicrotask(() => /** @type {HTMLElement} */ (element).focus());
  return element;
}

/** @param {ChildNode} node @param {string | Description} child */
function patch(node, child) {
  if (typeof child === "string") {
    if (node.nodeValue !== child) node.nodeValue = child;
    return;
  }
  const element = /** @type {HTMLElement} */ (node);
  if (drawn.get(node) === child) return;
  const old = drawn.get(node)?.props ?? {};
  drawn.set(node, child);
  for (const name of Object.keys(old)) if (!(name in child.props)) set(element, name, undefined, old[name]);
  // Children first: a `<select>` needs its options before its value can be set.
  patchChildren(element, child.children);
  for (const [name, value] of Object.entries(child.props)) if (old[name] !== value) set(element, name, value, old[name]);
}

/** @param {HTMLElement} element @param {string} name @param {any} value @param {any} old */
function set(element, name, value, old) {
  if (name === "key" || name === "focus") return;
  if (name.startsWith("on")) {
    if (old) element.removeEventListener(name.slice(2), old);
    if (value) element.addEventListener(name.slice(2), value);
  } else if (name === "style") {
    for (const property of Object.keys(old ?? {})) element.style.removeProperty(property);
    for (const [property, text] of Object.entries(value ?? {})) element.style.setProperty(property, text);
  } else if (USER_EDITED_PROPERTIES.has(name)) {
    /** @type {any} */ (element)[name] = value ?? (name === "value" ? "" : false);
  } else if (value === undefined || value === null || value === false) {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, name === "href" ? safeLink(String(value)) : value === true ? "" : String(value));
  }
}

/** Returns the URL, or "#" if its scheme is not allowed. A URL from a user must not be able to run a script. @param {string} address */
function safeLink(address) {
  if (address.startsWith("/")) return address;
  try {
    return ["http:", "https:", "blob:"].includes(new URL(address, location.href).protocol) ? address : "#";
  } catch {
    return "#";
  }
}
