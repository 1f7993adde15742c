// Estimates round-trip times from Vivaldi network coordinates. Does no I/O.

/**
 * A node with its network coordinate.
 * @typedef {{name: string, state: string, zone: string, vec: number[], height: number, adjustment: number}} NodeCoordinate
 */

/** Returns the estimated round-trip time between two nodes, in milliseconds. @param {NodeCoordinate} a @param {NodeCoordinate} b */
export function roundTrip(a, b) {
  const raw = euclideanDistance(a.vec, b.vec) + a.height + b.height;
  const adjusted = raw + a.adjustment + b.adjustment;
  return adjusted > 0 ? adjusted : raw;
}

/** @param {number[]} a @param {number[]} b */
export const euclideanDistance = (a, b) => Math.hypot(...a.map((value, at) => value - b[at]));
