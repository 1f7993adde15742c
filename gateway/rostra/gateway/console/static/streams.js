// Subscribes to the lists of /v1/console with server-sent events, and polls instead if no stream is available.

import { Failure, get, request, sleep, takeInitialData, withQuery } from "./server.js";

const MIN_BACKOFF_S = 1;
const MAX_BACKOFF_S = 30;
const POLL_INTERVAL_S = 10;
/** The agent sends a comment every 15 s, so a stream that is silent for this long is dead. */
const IDLE_TIMEOUT_S = 45;
const MAX_STREAMS = 4;
/**
 * The number of rows shown at one time. With 200, a tab grew above 100 MB after a few lists, because browsers are slow to free old rows.
 */
export const ROWS = 100;

/**
 * Subscribes to a list, and calls `show` with each new version of it, until the returned function is called. The subscription is suspended
 * while the tab is hidden. `fail` is called with the error when the connection is lost, and with null when it works.
 * @param {string} list
 * @param {Record<string, any>} parameters
 * @param {(response: any) => void} show
 * @param {(failure: Failure | null) => void} fail
 */
export function follow(list, parameters, show, fail) {
  const pollPath = withQuery(`/v1/console/${list}`, { ...parameters, limit: ROWS });
  const streamPath = withQuery("/v1/console/watch", { list, ...parameters, limit: ROWS });
  let stopped = new AbortController();
  let initialData = takeInitialData(pollPath);

  /** @param {AbortSignal} signal */
  async function run(signal) {
    let backoff_s = MIN_BACKOFF_S;
    if (!initialData) await poll(signal);
    initialData = null;
    while (!signal.aborted) {
      const slot = claimSlot(signal);
      try {
        if (!slot) throw new Failure(429, "");
        await stream(slot.signal, () => (backoff_s = MIN_BACKOFF_S));
      } catch (failure) {
        if (signal.aborted) return;
        if (slot?.signal.aborted || /** @type {Failure} */ (failure).status === 429) {
          await sleep(POLL_INTERVAL_S, signal);
          await poll(signal);
          continue;
        }
        report(failure);
      } finally {
        slot?.leave();
      }
      await sleep(backoff_s, signal);
      backoff_s = Math.min(backoff_s * 2, MAX_BACKOFF_S);
    }
  }

  /** @param {AbortSignal} signal @param {() => void} onEvent */
  async function stream(signal, onEvent) {
    let response = null;
    for await (const { event, data } of events(await request(streamPath, { signal }))) {
      response = event === "all" ? data : applyChange(response, data, rowKey(list));
      onEvent();
      fail(null);
      show(response);
    }
  }

  /** @param {AbortSignal} signal */
  async function poll(signal) {
    try {
      const response = await get(pollPath, signal);
      fail(null);
      show(response);
    } catch (failure) {
      if (!signal.aborted) report(failure);
    }
  }

  /** @param {any} failure */
  const report = (failure) => fail(failure instanceof Failure ? failure : new Failure(0, String(failure)));

  function restartIfVisible() {
    stopped.abort();
    if (document.hidden) return;
    stopped = new AbortController();
    run(stopped.signal);
  }

  document.addEventListener("visibilitychange", restartIfVisible);
  if (initialData) show(initialData);
  restartIfVisible();
  return () => {
    document.removeEventListener("visibilitychange", restartIfVisible);
    stopped.abort();
  };
}

// --- Sharing connections between windows ---
//
// A browser opens at most six connections to a host for all its windows together, and each stream occupies one. With six streams, no page
// could load anything else. So only the newest few windows and the focused one have a stream. The others poll every ten seconds.

const windows = new BroadcastChannel("rostra streams");
/** The IDs of the streams that other windows started after this window's stream. @type {Set<string>} */
const newer = new Set();
let ownStreamId = "";
let onTooManyStreams = () => {};

/** @param {MessageEvent<{began?: string, ended?: string}>} event */
windows.onmessage = ({ data: { began, ended = "" } }) => {
  began ? newer.add(began) : newer.delete(ended);
  if (newer.size >= MAX_STREAMS) onTooManyStreams();
};

const leave = () => windows.postMessage({ ended: ownStreamId });
addEventListener("pagehide", leave);

/**
 * Claims a slot for a stream, or returns null if there are too many streams. The returned signal aborts when newer streams need the slot.
 * @param {AbortSignal} signal
 */
function claimSlot(signal) {
  if (newer.size >= MAX_STREAMS && !document.hasFocus()) return null;
  ownStreamId = `${Date.now()} ${Math.random()}`;
  const revoked = new AbortController();
  onTooManyStreams = () => revoked.abort();
  signal.addEventListener("abort", onTooManyStreams, { once: true });
  newer.clear();
  windows.postMessage({ began: ownStreamId });
  return { signal: revoked.signal, leave };
}

// --- Reading a stream ---

/**
 * Returns the function that computes a row's key. It must match the keys in the server's change events.
 * @param {string} list @returns {(row: any) => string}
 */
export function rowKey(list) {
  if (list === "instances") return (row) => JSON.stringify([row.node, row.id]);
  return list === "locks" ? (row) => row.key : (row) => row.name;
}

/** @param {any} response @param {any} change @param {(row: any) => string} keyOf */
function applyChange(response, change, keyOf) {
  const rows = new Map(response.rows.map((/** @type {any} */ row) => [keyOf(row), row]));
  for (const key of change.gone ?? []) rows.delete(key);
  for (const [key, row] of Object.entries(change.set ?? {})) rows.set(key, row);
  const order = change.order ?? [...rows.keys()];
  return { ...response, ...change.top, rows: order.map((/** @type {string} */ key) => rows.get(key)).filter(Boolean) };
}

/** Yields the server-sent events of a response. @param {Response} response @returns {AsyncGenerator<{event: string, data: any}>} */
async function* events(response) {
  const reader = /** @type {ReadableStream<Uint8Array>} */ (response.body).getReader();
  const decoder = new TextDecoder();
  let text = "";
  let isSilent = false;
  const giveUp = () => {
    isSilent = true;
    reader.cancel();
  };
  for (;;) {
    const timer = setTimeout(giveUp, IDLE_TIMEOUT_S * 1000);
    const { done, value } = await reader.read().finally(() => clearTimeout(timer));
    if (isSilent) throw new Failure(0, "");
    if (done) return;
    text += decoder.decode(value, { stream: true });
    const parts = text.split("\n\n");
    text = parts.pop() ?? "";
    for (const part of parts) {
      const event = /^event: (.*)$/m.exec(part)?.[1];
      const data = /^data: (.*)$/m.exec(part)?.[1];
      if (event && data) yield { event, data: JSON.parse(data) };
    }
  }
}
