/**
 * Rewrites the classes on the request path into a form that V8 runs faster. The bundler applies it to tsc's output, so
 * the sources keep their `#private` members, and tsc has already enforced their privacy.
 *
 * - `#name` becomes the ordinary property `$name`. V8 looks a private name up in the class's scope on every access,
 *   checks a brand before every private call, and leaves some private stores unoptimized.
 * - A field without an initializer is not declared if the constructor assigns it. The declaration would store
 *   `undefined` first, after which V8 treats neither the field's value nor its type as constant.
 *
 * Every token keeps its position, so tsc's source maps stay valid. The renamed fields are enumerable, so an instance must
 * not be logged, frozen or sent to another thread.
 */
import { parse, tokTypes, type ClassDeclaration, type Node, type Token } from "acorn";

/** Returns a module's text with its top-level classes rewritten. */
export function withPlainFields(text: string): string {
  if (!text.includes("class ")) return text;
  const tokens: Token[] = [];
  const { body } = parse(text, { ecmaVersion: "latest", sourceType: "module", onToken: tokens });
  const units = text.split("");
  for (const statement of body) {
    const node = statement.type === "ExportNamedDeclaration" ? statement.declaration : statement;
    // A derived class keeps its private names, because its base class may use the same ones.
    if (node?.type !== "ClassDeclaration" || node.superClass) continue;
    const inBody = tokens.filter(({ start }) => start > node.body.start && start < node.body.end);
    if (needsPrivateNames(inBody, text)) continue;
    for (const { type, start } of inBody) if (type === tokTypes.privateId) units[start] = "$";
    for (const { start, end } of redundantDeclarations(node, text)) units.fill(" ", start, end);
  }
  return units.join("");
}

/** Returns whether a class body has a nested class, a brand check (`#name in object`) or a name that starts with `$`. */
function needsPrivateNames(tokens: readonly Token[], text: string): boolean {
  return tokens.some(
    ({ type, start }, i) =>
      type === tokTypes._class ||
      (type === tokTypes.privateId && tokens[i + 1]?.type === tokTypes._in) ||
      (type === tokTypes.name && text[start] === "$"),
  );
}

/** Returns the declarations without an initializer whose field is assigned at the top level of the constructor. */
function redundantDeclarations({ body: { body: members } }: ClassDeclaration, text: string): Node[] {
  const statements = members.flatMap((member) =>
    member.type === "MethodDefinition" && member.kind === "constructor" ? member.value.body.body : [],
  );
  return members.filter((member) => {
    if (member.type !== "PropertyDefinition" || member.value || member.static || member.computed) return false;
    const assignment = `this.${text.slice(member.key.start, member.key.end)} = `;
    return statements.some(({ start }) => text.startsWith(assignment, start));
  });
}
