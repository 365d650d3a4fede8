// Requests to the agent that served the console.

import { token } from "../token.js";

const timeoutMillis = 30_000;

export class APIError extends Error {
  /** @param {string} message @param {number} status 0 if there was no response */
  constructor(message, status) {
    super(message);
    this.status = status;
  }
}

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));

/** @param {string} path @param {RequestInit} options */
export async function request(path, options) {
  const headers = new Headers({ "Content-Type": "application/json" });
  if (token.get()) headers.set("Authorization", `Bearer ${token.get()}`);
  const signal = AbortSignal.any(options.signal ? [token.signal, options.signal] : [token.signal]);
  const response = await fetch(path, { ...options, signal, headers, cache: "no-store" }).catch(() => {
    throw new APIError("the agent is not responding", 0);
  });
  if (response.ok) return response;
  const body = await response.json().catch(() => null);
  throw new APIError(body?.error?.message ?? `the request failed with status ${response.status}`, response.status);
}

/** Formats a query string without its empty parameters. @param {Record<string, string>} parameters */
export function queryString(parameters) {
  const query = String(new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)));
  return query && `?${query}`;
}

/**
 * @template T
 * @param {string} path @param {AbortSignal} signal @param {Record<string, string>} parameters
 * @returns {Promise<T>}
 */
export async function get(path, signal, parameters = {}) {
  const response = await request(path + queryString(parameters), { signal: AbortSignal.any([signal, AbortSignal.timeout(timeoutMillis)]) });
  const body = await response.json();
  signal.throwIfAborted();
  return body;
}

/** @param {string} method @param {string} path @param {object} [body] */
export const send = (method, path, body) => request(path, { method, body: JSON.stringify(body), signal: AbortSignal.timeout(timeoutMillis) });

/** @param {string} id @param {string} resource */
export const gangPath = (id, resource) => `/v1/gangs/${encodeURIComponent(id)}/${resource}`;
