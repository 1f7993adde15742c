// Line-based diff and three-way merge of texts.
//
// E. Myers, "An O(ND) Difference Algorithm and Its Variations", 1986. Lines are compared including their line endings, so a final newline
// counts as a difference.

/**
 * One changed range: the old lines [from, to) were replaced by the new lines [new_from, new_to).
 * @typedef {{from: number, to: number, new_from: number, new_to: number}} Change
 */

/** The maximum edit distance in lines, because the running time is quadratic in it. Above it, the whole range counts as replaced. */
const MAX_EDIT_DISTANCE = 400;

/** Splits a text into lines, keeping the line endings. @param {string} text @returns {string[]} */
export const lines = (text) => text.match(/[^\n]*\n|[^\n]+$/g) ?? [];

/**
 * Returns the changes from the old lines to the new lines, in order.
 * @param {string[]} old @param {string[]} updated @returns {Change[]}
 */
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

/**
 * Returns the longest common subsequence, as pairs of an old and a new line index.
 * @param {string[]} old @param {string[]} updated @returns {[number, number][]}
 */
function equalLines(old, updated) {
  /** The furthest old line index reached on each diagonal, before each step. @type {Map<number, number>[]} */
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
 * Applies the changes between `base` and `mine` to `theirs`. If both replaced the same lines, `mine` wins. `clashes` counts these
 * conflicts.
 * @param {string} base @param {string} mine @param {string} theirs @returns {{text: string, clashes: number}}
 */
export function merge(base, mine, theirs) {
  // Without a common line, two values are rivals, and not two additions.
  if (!base.trim() && mine !== base && theirs !== base) return { text: mine, clashes: Number(mine !== theirs) };
  // Terminate the last line too, so that an appended line neither changes it nor is joined to it.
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

/**
 * Whether both changes replace the same lines, or one inserts lines inside the other's range. Two insertions at the same position do not
 * overlap.
 * @param {Change} a @param {Change} b
 */
const overlap = (a, b) => a.from < b.to && b.from < a.to;

/**
 * Restores the original's line endings in a text from a `<textarea>`, which converts them all to "\n". New lines get the ending of the
 * original's first line.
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
