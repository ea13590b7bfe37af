/** Keeps the current view in the fragment of the address, such as "#/keys?prefix=/registry/", so that it can be shared. */
import { useEffect, useState } from "preact/hooks";

export type Parameters = Readonly<Partial<Record<string, string>>>;

interface Route {
  readonly page: string;
  readonly parameters: Parameters;
}

/** A byte of a key that is not UTF-8 is a lone surrogate, which has no percent-encoding. It is written as %uDCxx. */
function encode(text: string): string {
  return text.replace(/[^\w/.:~-]/gu, (character) =>
    /\p{Surrogate}/u.test(character) ? `%u${character.charCodeAt(0).toString(16)}` : encodeURIComponent(character),
  );
}

function decode(text: string): string {
  try {
    return text.replace(/%u([\da-f]{4})|(?:%[\da-f]{2})+/gi, (escaped, unit: string | undefined) =>
      unit === undefined ? decodeURIComponent(escaped) : String.fromCharCode(parseInt(unit, 16)),
    );
  } catch {
    return text;
  }
}

export function linkTo(page: string, parameters: Readonly<Record<string, string | number | undefined>> = {}): string {
  const pairs = Object.entries(parameters).flatMap(([name, value]) =>
    value === undefined || value === "" ? [] : [`${name}=${encode(String(value))}`],
  );
  return `#/${page}${pairs.length === 0 ? "" : "?"}${pairs.join("&")}`;
}

export function linkToChild({ name, isGroup }: { readonly name: string; readonly isGroup: boolean }): string {
  return linkTo("keys", isGroup ? { prefix: name } : { key: name });
}

export function navigate(link: string): void {
  location.hash = link;
}

/** Returns a parameter that is a positive integer. */
export function numberIn(parameters: Parameters, name: string): number | undefined {
  return /^[1-9]\d{0,14}$/.test(parameters[name] ?? "") ? Number(parameters[name]) : undefined;
}

/** An event on the window. If a listener prevents its default, the page keeps its view and address. */
export const beforeRouteEvent = "beforeroute";

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = ({ oldURL }: HashChangeEvent): void => {
      if (dispatchEvent(new Event(beforeRouteEvent, { cancelable: true }))) setHash(location.hash);
      else history.pushState(null, "", oldURL);
    };
    setHash(location.hash);
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  const [, page = "overview", query = ""] = /^#\/(\w+)(?:\?(.*))?$/.exec(hash) ?? [];
  const pairs = Array.from(
    query.matchAll(/(\w+)=([^&]*)/g),
    ([, name = "", value = ""]) => [name, decode(value)] as const,
  );
  return { page, parameters: Object.fromEntries(pairs) };
}
