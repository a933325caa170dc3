/** Requests to the node that has served the console. The token stays in this tab. */

/** An error that a node has sent, or status 0 if none has answered. */
export class Refusal extends Error {
  constructor(
    message: string,
    readonly status: number,
    readonly code = '',
  ) {
    super(message);
  }
}

export interface Options {
  method?: string;
  headers?: Record<string, string>;
  body?: BodyInit;
  timeoutMs?: number;
}

const DEFAULT_TIMEOUT_MS = 35_000;

/** Who is logged in. `user` is empty after a login with a token. */
export interface Login {
  user: string;
  token: string;
}

/** Where the login is stored. The keys have the path, because clusters may share an origin behind a reverse proxy. */
const TOKEN_KEY = `kv-token ${location.pathname}`;
const USER_KEY = `kv-user ${location.pathname}`;

let login = storedLogin();

export const session = {
  get login(): Login | null {
    return login;
  },
  set login(next: Login | null) {
    login = next;
    try {
      sessionStorage.setItem(TOKEN_KEY, next?.token ?? '');
      sessionStorage.setItem(USER_KEY, next?.user ?? '');
    } catch {
      // If the browser blocks site data, the login lasts until the page is reloaded.
    }
  },
};

function storedLogin(): Login | null {
  try {
    const token = sessionStorage.getItem(TOKEN_KEY) ?? '';
    return canBeToken(token) ? { user: sessionStorage.getItem(USER_KEY) ?? '', token } : null;
  } catch {
    return null;
  }
}

/** Whether a text has only the letters of a token. A browser refuses to send a header with most others. */
export function canBeToken(text: string): boolean {
  return /^[!-~]+$/.test(text);
}

/** Sends a request, and returns the response whatever its status. The path has no slash in front. */
export async function send(
  path: string,
  { timeoutMs = DEFAULT_TIMEOUT_MS, ...options }: Options = {},
): Promise<Response> {
  const headers = { ...options.headers };
  if (login) headers['authorization'] = `Bearer ${login.token}`;

  try {
    return await fetch(`../${path}`, {
      ...options,
      headers,
      cache: 'no-store',
      signal: AbortSignal.timeout(timeoutMs),
    });
  } catch {
    const isRead = (options.method ?? 'GET') === 'GET';
    const doubt = isRead ? '' : ', so it is unknown whether anything was changed';
    throw new Refusal(`the node does not answer${doubt}`, 0);
  }
}

/** Returns a successful response, and throws a `Refusal` for any other. */
export async function ensureOk(response: Response): Promise<Response> {
  if (response.ok) return response;

  const { error = `the answer has status ${response.status}`, code } = await jsonOrEmpty(response);
  throw new Refusal(String(error), response.status, code);
}

/** The body of a response as JSON, or an empty object if it is not JSON. */
export async function jsonOrEmpty(response: Response) {
  try {
    return await response.json();
  } catch {
    return {};
  }
}

/** Sends and receives JSON. */
export async function call<T>(path: string, method = 'GET', body?: unknown, headers = {}): Promise<T> {
  const options: Options = { method, headers };
  if (body !== undefined) {
    options.body = JSON.stringify(body);
    options.headers = { ...headers, 'content-type': 'application/json' };
  }

  const response = await ensureOk(await send(path, options));
  return response.json();
}

/** Gets JSON from the node with this name, or with an empty name from any. */
export function getFrom<T>(node: string, path: string): Promise<T> {
  const noBody = undefined;
  return call<T>(path, 'GET', noBody, viaNodeHeader(node));
}

/** The header with which `kv play` passes a request on to this node. An empty name leaves the choice to it. */
export function viaNodeHeader(node: string): Record<string, string> {
  return node ? { 'kv-through': node } : {};
}
