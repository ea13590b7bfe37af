/**
 * Command definitions and lookup, compatible with Go's cobra package: command names may be abbreviated, flags may
 * appear anywhere on the command line, and error messages match cobra's.
 */
import { isTypoOf, type Environment } from "../../platform/base/index.js";
import { boolFlag, FlagSet, type Flags, type Values } from "./flags.js";

/** One invocation of a command, with its parsed flags and arguments. */
export interface Invocation<F extends Flags = Flags> {
  readonly args: readonly string[];
  readonly flags: Values<F>;
  /** All arguments except the command's name, including flags and "--". */
  readonly rawArgs: readonly string[];
  /** All flags, including those inherited from parent commands. */
  readonly flagSet: FlagSet;
  readonly command: Command;
  readonly environment: Environment;
  /** Functions to call when the command finishes, whether it succeeded or failed. */
  readonly cleanups: (() => void)[];
}

interface CommandSpec<F extends Flags, P extends Flags> {
  /** Usage line: the command's name followed by its arguments. */
  readonly use: string;
  readonly short: string;
  readonly long?: string;
  /** Shell commands for the help page, by their purpose. test/e2e/tools/examples.test.ts checks them. */
  readonly examples?: Readonly<Record<string, string | readonly string[]>>;
  /** Key of the group under which the parent's help lists this command. */
  readonly group?: string;
  readonly flags?: F;
  /** Flags that etcd's command of the same name lacks. The help lists them in a section of their own. */
  readonly extensionFlags?: Flags;
  /** Flags that subcommands inherit. */
  readonly persistentFlags?: P;
  readonly commands?: readonly Command[];
  /** If set, the command requires exactly one argument, which must be one of these. */
  readonly choices?: readonly string[];
  /** Omit "[flags]" from the usage line. */
  readonly omitsFlagsInUseLine?: boolean;
  readonly run?: (invocation: Invocation<F & P>) => Promise<void> | void;
  /** Names of the required flags. */
  readonly required?: readonly string[];
  /** Do not parse flags; pass them to `run` in `args`. */
  readonly skipsFlagParsing?: boolean;
  /** The command can be run, but is not listed in help or completions. */
  readonly isHidden?: boolean;
  /** etcd lacks this command. The help lists it in a section of its own, and its name cannot be abbreviated. */
  readonly isExtension?: boolean;
  /** Root command only: the format of help and error output for all commands. */
  readonly style?: Style;
}

interface Style {
  /**
   * Titles of the groups in the root's help, by group key, in display order. If absent, commands form a single list.
   */
  readonly groups?: Readonly<Record<string, string>>;
  /** Text appended to every help page. */
  readonly footer?: string;
  /** Hide the global flags in help pages. */
  readonly hidesGlobalFlags?: boolean;
  /**
   * Print a command-line error a second time after the usage text. With "bare", repeat it without the "Error: " prefix
   * and the newline.
   */
  readonly repeatsErrors?: boolean | "bare";
}

export const helpUse = "help [command]";

const helpFlag: Flags = { help: boolFlag("Show this page", false, { short: "h" }) };

export class Command {
  readonly name: string;
  readonly spec: CommandSpec<Flags, Flags>;
  readonly commands: Command[];
  parent: Command | undefined;

  constructor(spec: CommandSpec<Flags, Flags>) {
    this.name = spec.use.split(" ")[0]!;
    this.spec = spec;
    this.commands = [...(spec.commands ?? [])];
    for (const command of this.commands) command.parent = this;
  }

  get path(): string {
    return this.parent === undefined ? this.name : `${this.parent.path} ${this.name}`;
  }

  get style(): Style {
    return this.parent === undefined ? (this.spec.style ?? {}) : this.parent.style;
  }

  /** Whether etcd lacks this command or one of its parents. */
  get isExtension(): boolean {
    return this.spec.isExtension === true || this.parent?.isExtension === true;
  }

  /** The subcommands that the regular part of the help lists. */
  get listedCommands(): Command[] {
    return this.commands.filter(({ spec }) => spec.isHidden !== true && spec.isExtension !== true);
  }

  /** Returns the flags that this command declares, plus `help`, which cobra adds when a command is run. */
  ownFlags(): FlagSet {
    const set = new FlagSet();
    const isHidden = this.parent === undefined && this.style.hidesGlobalFlags === true;
    set.add(this.spec.flags ?? {});
    set.add(this.spec.extensionFlags ?? {}, true);
    set.add(this.spec.persistentFlags ?? {}, isHidden);
    set.add(helpFlag, isHidden);
    return set;
  }

  /**
   * Returns the flags inherited from parent commands. The root's flags are hidden if the style sets `hidesGlobalFlags`.
   */
  inheritedFlags(): FlagSet {
    const set = new FlagSet();
    for (let ancestor = this.parent; ancestor !== undefined; ancestor = ancestor.parent)
      set.add(
        ancestor.spec.persistentFlags ?? {},
        ancestor.parent === undefined && this.style.hidesGlobalFlags === true,
      );
    return set;
  }

  allFlags(): FlagSet {
    const set = new FlagSet();
    set.add(this.spec.flags ?? {});
    set.add(this.spec.extensionFlags ?? {}, true);
    set.add(this.spec.persistentFlags ?? {});
    for (let ancestor = this.parent; ancestor !== undefined; ancestor = ancestor.parent)
      set.add(ancestor.spec.persistentFlags ?? {});
    set.add(helpFlag);
    return set;
  }

  /** Returns the deepest command that the leading positional words name or abbreviate, and the other arguments. */
  find(args: readonly string[]): { command: Command; rest: readonly string[] } {
    const at = firstPositionalIndex(args, this.allFlags());
    const word = args[at];
    if (word === undefined) return { command: this, rest: args };
    const exact = this.commands.filter(({ name }) => name === word);
    const matches = exact.length > 0 ? exact : this.listedCommands.filter(({ name }) => name.startsWith(word));
    if (matches.length !== 1) return { command: this, rest: args };
    const { command, rest } = matches[0]!.find(args.slice(at + 1));
    return { command, rest: [...args.slice(0, at), ...rest] };
  }

  /** Returns the subcommands of which `word` may be a misspelling. */
  similarCommands(word: string): Command[] {
    return this.commands.filter(
      ({ name, spec }) => spec.use !== helpUse && spec.isHidden !== true && isTypoOf(word, name),
    );
  }

  /** Returns the extension flags of which `word` may be a misspelling. etcd suggests none of its own. */
  similarFlags(word: string): string[] {
    const names = Object.keys({ ...this.spec.extensionFlags, ...(this.isExtension && this.spec.flags) });
    return names.filter((name) => isTypoOf(word, name)).map((name) => `--${name}`);
  }
}

/** Declares a command. The types of the flag values that `run` receives are inferred from its flags. */
export function command<F extends Flags = Flags, P extends Flags = Flags>(spec: CommandSpec<F, P>): Command {
  return new Command(spec as unknown as CommandSpec<Flags, Flags>);
}

/** Returns the index of the first non-empty word before "--" that is neither a flag nor a flag's value, or -1. */
export function firstPositionalIndex(args: readonly string[], set: FlagSet): number {
  for (let at = 0; at < args.length && args[at] !== "--"; at += set.consumesNextArg(args[at]!) ? 2 : 1)
    if (/^[^-]/.test(args[at]!)) return at;
  return -1;
}
