// Groups nodes by zone or network distance, and positions the groups on the map. Does no I/O.

import { euclideanDistance } from "./distances.js";

/** @typedef {import("./distances.js").NodeCoordinate} NodeCoordinate */
/** @typedef {{name: string, nodes: NodeCoordinate[], vec: number[], x: number, y: number}} Group */

const SAME_LAN_MS = 8;
const MAX_GROUPS = 40;
const ITERATIONS = 60;

/** Groups the nodes by zone. Nodes without a zone are grouped by network distance. @param {NodeCoordinate[]} located @returns {Group[]} */
export function groups(located) {
  /** @type {Map<string, NodeCoordinate[]>} */
  const zones = new Map();
  /** @type {NodeCoordinate[][]} */
  const byDistance = [];
  for (const node of located) {
    if (node.zone) zones.set(node.zone, [...(zones.get(node.zone) ?? []), node]);
    else {
      const distances = byDistance.map((group) => euclideanDistance(group[0].vec, node.vec));
      const min = Math.min(...distances);
      if (min < SAME_LAN_MS || byDistance.length === MAX_GROUPS) byDistance[distances.indexOf(min)].push(node);
      else byDistance.push([node]);
    }
  }
  const named = [...zones].map(([name, nodes]) => ({ name, nodes }));
  const found = [...named, ...byDistance.map((nodes) => ({ name: nodes[0].name, nodes }))];
  return projectOntoPlane(found.map((group) => ({ ...group, vec: centroid(group.nodes) })));
}

/** @typedef {{x: number, y: number}} Point */

/**
 * Scales the groups to fill a drawing centred on the origin. A group that would overlap a larger one is merged into it, and adds "…" to its
 * name. Returns no groups if all nodes are in one LAN, where the differences are mostly measurement errors.
 * @param {Group[]} found @param {Point} size The size of the drawing. @param {Point} footprint The space for one group and its label. @returns {Group[]}
 */
export function fitted(found, size, footprint) {
  const [across, down] = [extent(found.map(({ x }) => x)), extent(found.map(({ y }) => y))];
  if (across.length < SAME_LAN_MS) return [];
  const scale = Math.min((size.x - footprint.x) / across.length, (size.y - footprint.y) / down.length);
  /** @type {Group[]} */
  const placed = [];
  const joined = new Set();
  for (const group of found.toSorted((one, other) => other.nodes.length - one.nodes.length)) {
    const point = { x: (group.x - across.centre) * scale, y: (group.y - down.centre) * scale };
    const overlapped = placed.find((other) => overlap(point, other, footprint));
    if (overlapped) {
      overlapped.nodes.push(...group.nodes);
      joined.add(overlapped);
    } else placed.push({ ...group, ...point, nodes: [...group.nodes] });
  }
  return placed.map((group) => joined.has(group) ? { ...group, name: `${group.name}, …` } : group);
}

/** Whether two boxes of this size overlap. @param {Point} a @param {Point} b @param {Point} size */
export const overlap = (a, b, size) => Math.abs(a.x - b.x) < size.x && Math.abs(a.y - b.y) < size.y;

/** @param {number[]} values */
function extent(values) {
  const [min, max] = [Math.min(...values), Math.max(...values)];
  return { centre: (min + max) / 2, length: max - min };
}

/** @param {NodeCoordinate[]} nodes */
const centroid = (nodes) => nodes[0].vec.map((_, at) => nodes.reduce((sum, node) => sum + node.vec[at], 0) / nodes.length);

/**
 * Projects the groups onto the two directions in which they differ most (principal component analysis).
 * @param {Omit<Group, "x" | "y">[]} found @returns {Group[]}
 */
function projectOntoPlane(found) {
  const centre = found[0]?.vec.map((_, at) => found.reduce((sum, group) => sum + group.vec[at], 0) / found.length) ?? [];
  let points = found.map((group) => group.vec.map((value, at) => value - centre[at]));
  /** @type {number[][]} */
  const axes = [];
  for (let axis = 0; axis < 2; axis++) {
    const direction = mainDirection(points);
    axes.push(points.map((point) => dot(point, direction)));
    points = points.map((point) => point.map((value, at) => value - dot(point, direction) * direction[at]));
  }
  return found.map((group, at) => ({ ...group, x: axes[0][at], y: axes[1][at] }));
}

/** Returns the direction in which the points vary most, using power iteration. @param {number[][]} points */
function mainDirection(points) {
  let direction = (points[0] ?? []).map((_, at) => 1 / (at + 1));
  for (let iteration = 0; iteration < ITERATIONS; iteration++) {
    const next = direction.map(() => 0);
    for (const point of points) {
      const share = dot(point, direction);
      point.forEach((value, at) => (next[at] += share * value));
    }
    const length = Math.hypot(...next);
    if (length < 1e-9) return direction.map(() => 0);
    direction = next.map((value) => value / length);
  }
  return direction;
}

/** @param {number[]} a @param {number[]} b */
const dot = (a, b) => a.reduce((sum, value, at) => sum + value * b[at], 0);
