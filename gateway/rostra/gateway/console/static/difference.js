// The difference of two texts, line by line, and a third text put on it.
//
// E. Myers, "An O(ND) Difference Algorithm and Its Variations", 1986. Lines are compared with their ends, so a line end at the end of the
// text counts.

/** A part that both texts have, or that one has in place of the other's: old lines [from, to) became the new ones [new_from, new_to).
 * @typedef {{from: number, to: number, new_from: number, new_to: number}} Change */

/** Above this number of changed lines the rest counts as replaced: the time grows with its square. */
const MAX_EDIT_DISTANCE = 400;

/** The lines of a text, each with its end. @param {string} text @returns {string[]} */
export const lines = (text) => text.match(/[^\n]*\n|[^\n]+$/g) ?? [];

/** What changed from the old lines to the new ones, in their order. @param {string[]} old @param {string[]} updated @returns {Change[]} */
export function changes(old, updated) {
  let start = 0;
  while (start < old.length && start < updated.length && old[start] === updated[start]) start += 1;
  let end = 0;
  while (end < old.length - start && end < updated.length - start && old[old.length - 1 - end] === updated[updated.length - 1 - end]) {
    end += 1;
  }
  const equal = equalLines(old.slice(start, old.length - end), updated.slice(start, updated.length - end));
  /** @type {Change[]} */
  const found = [];
  let [from, new_from] = [start, start];
  for (const [at, new_at] of [...equal.map(([x, y]) => [x + start, y + start]), [old.length - end, updated.length - end]]) {
    if (at > from || new_at > new_from) found.push({ from, to: at, new_from, new_to: new_at });
    [from, new_from] = [at + 1, new_at + 1];
  }
  return found;
}

/** Pairs of places of equal lines, as many as possible. @param {string[]} old @param {string[]} updated @returns {[number, number][]} */
function equalLines(old, updated) {
  /** The furthest old line on each diagonal, before each step. @type {Map<number, number>[]} */
  const steps = [];
  let furthest = new Map([[1, 0]]);
  for (let step = 0; step <= Math.min(old.length + updated.length, MAX_EDIT_DISTANCE); step += 1) {
    steps.push(new Map(furthest));
    for (let diagonal = -step; diagonal <= step; diagonal += 2) {
      let x = comesFromAbove(furthest, diagonal, step) ? (furthest.get(diagonal + 1) ?? 0) : (furthest.get(diagonal - 1) ?? 0) + 1;
      while (x < old.length && x - diagonal < updated.length && old[x] === updated[x - diagonal]) x += 1;
      furthest.set(diagonal, x);
      if (x >= old.length && x - diagonal >= updated.length) return walkBack(steps, old.length, updated.length);
    }
  }
  return [];
}

/** @param {Map<number, number>} furthest @param {number} diagonal @param {number} step */
function comesFromAbove(furthest, diagonal, step) {
  return diagonal === -step || (diagonal !== step && (furthest.get(diagonal - 1) ?? 0) < (furthest.get(diagonal + 1) ?? 0));
}

/** @param {Map<number, number>[]} steps @param {number} x @param {number} y @returns {[number, number][]} */
function walkBack(steps, x, y) {
  /** @type {[number, number][]} */
  const equal = [];
  for (let step = steps.length - 1; step >= 0; step -= 1) {
    const diagonal = x - y;
    const before = diagonal + (comesFromAbove(steps[step], diagonal, step) ? 1 : -1);
    const before_x = step ? (steps[step].get(before) ?? 0) : 0;
    const before_y = step ? before_x - before : 0;
    while (x > before_x && y > before_y) equal.push([--x, --y]);
    [x, y] = [before_x, before_y];
  }
  return equal.reverse();
}

/**
 * Puts the changes from `base` to `mine` on `theirs`. Where both replaced the same lines, mine stay; `clashes` says how often.
 * @param {string} base @param {string} mine @param {string} theirs @returns {{text: string, clashes: number}}
 */
export function merge(base, mine, theirs) {
  // The last line gets an end too, so that appending a line neither changes it nor joins it.
  const [old, own, other] = [base, mine, theirs].map((text) => lines(text && `${text}\n`));
  const ours = changes(old, own).map((change) => ({ ...change, lines: own.slice(change.new_from, change.new_to) }));
  const others = changes(old, other).map((change) => ({ ...change, lines: other.slice(change.new_from, change.new_to) }));
  const theirsOnly = others.filter((change) => !ours.some((each) => isSame(each, change)));
  const kept = theirsOnly.filter((change) => !ours.some((each) => overlap(each, change)));
  /** @type {string[]} */
  const merged = [];
  let at = 0;
  for (const change of [...kept, ...ours].sort((a, b) => a.from - b.from || a.to - b.to)) {
    merged.push(...old.slice(at, change.from), ...change.lines);
    at = change.to;
  }
  return { text: [...merged, ...old.slice(at)].join("").slice(0, -1), clashes: theirsOnly.length - kept.length };
}

/** @param {Change & {lines: string[]}} a @param {Change & {lines: string[]}} b */
const isSame = (a, b) => a.from === b.from && a.to === b.to && a.lines.join("") === b.lines.join("");

/** Whether both replace the same lines, or one adds lines amid those of the other. Two additions at one place can both stay.
 * @param {Change} a @param {Change} b */
const overlap = (a, b) => a.from < b.to && b.from < a.to;

/**
 * A text from a `<textarea>`, which knows only "\n", with the line ends that the original has. New lines get those of the first line.
 * @param {string} original @param {string} edited
 */
export function withLineEnds(original, edited) {
  if (!original.includes("\r")) return edited;
  const raw = original.match(/[^\r\n]*(?:\r\n|\r|\n)|[^\r\n]+$/g) ?? [];
  const old = raw.map((line) => line.replace(/\r\n?$/, "\n"));
  const updated = lines(edited);
  const end = /\r\n|\r|\n/.exec(original)?.[0] ?? "\n";
  /** @type {string[]} */
  const restored = [];
  let at = 0;
  for (const change of changes(old, updated)) {
    restored.push(...raw.slice(at, change.from));
    restored.push(...updated.slice(change.new_from, change.new_to).map((line) => line.replace(/\n$/, end)));
    at = change.to;
  }
  return [...restored, ...raw.slice(at)].join("");
}
