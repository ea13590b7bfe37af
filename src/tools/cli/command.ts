/**
 * Commands and their finding, as Go's cobra package does it: names may be shortened, flags stand anywhere, and what
 * goes wrong is said in its words.
 */
import { isTypoOf, type Environment } from "../../platform/base/index.js";
import { boolFlag, FlagSet, type Flags, type Values } from "./flags.js";

/** A command that was found, with its flags read. */
export interface Invocation<F extends Flags = Flags> {
  readonly args: readonly string[];
  readonly flags: Values<F>;
  /** All that followed the command's name, flags and "--" included. */
  readonly rawArgs: readonly string[];
  /** All flags, those of the commands above it, too. */
  readonly flagSet: FlagSet;
  readonly command: Command;
  readonly environment: Environment;
  /** Called when it is done, however it ended. */
  readonly cleanups: (() => void)[];
}

interface CommandSpec<F extends Flags, P extends Flags> {
  /** The name, and what follows it. */
  readonly use: string;
  readonly short: string;
  readonly long?: string;
  readonly example?: string;
  /** Under which title of the parent's help it stands. */
  readonly group?: string;
  readonly flags?: F;
  /** Flags that etcd's command of the same name lacks. The help lists them in a section of their own. */
  readonly extensionFlags?: Flags;
  /** Known to the commands below it, too. */
  readonly persistentFlags?: P;
  readonly commands?: readonly Command[];
  /** The words that may follow, and only one of them. */
  readonly choices?: readonly string[];
  /** Its line in the help says nothing of flags. */
  readonly omitsFlagsInUseLine?: boolean;
  readonly run?: (invocation: Invocation<F & P>) => Promise<void> | void;
  /** Flags that must be given. */
  readonly required?: readonly string[];
  /** Its flags are not read here: `args` has them all. */
  readonly skipsFlagParsing?: boolean;
  /** It is run when it is named, but no list has it. */
  readonly isHidden?: boolean;
  /** etcd lacks this command. The help lists it in a section of its own, and its name cannot be abbreviated. */
  readonly isExtension?: boolean;
  /** Of a root: how helps and errors of all its commands look. */
  readonly style?: Style;
}

interface Style {
  /** Titles under which a root's commands stand, in their order; without them there is one list. */
  readonly groups?: Readonly<Record<string, string>>;
  /** What ends each help. */
  readonly footer?: string;
  /** Helps do not show the flags of all commands. */
  readonly hidesGlobalFlags?: boolean;
  /** Helps say nothing but how a command is used. */
  readonly isBrief?: boolean;
  /** An error of the command line is printed again behind its explanation, or the bare text of it at the very end. */
  readonly repeatsErrors?: boolean | "bare";
}

export const helpUse = "help [command]";

const helpFlag = (name: string): Flags => ({ help: boolFlag(`help for ${name}`, false, { short: "h" }) });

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

  /** What is its own; with `help`, which a command gets when it is run. */
  ownFlags(): FlagSet {
    const set = new FlagSet();
    const isHidden = this.parent === undefined && this.style.hidesGlobalFlags === true;
    set.add(this.spec.flags ?? {});
    set.add(this.spec.extensionFlags ?? {}, true);
    set.add(this.spec.persistentFlags ?? {}, isHidden);
    set.add(helpFlag(this.name), isHidden);
    return set;
  }

  /** What it has from the commands above; a root's are hidden in all helps. */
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
    set.add(helpFlag(this.name));
    return set;
  }

  /** The command that `args` name, and the arguments without its name. */
  find(args: readonly string[]): { command: Command; rest: readonly string[] } {
    const set = this.allFlags();
    const at = firstPositionalIndex(args, set);
    const next = at === -1 ? undefined : this.#findSubcommand(args[at]!);
    return next === undefined
      ? { command: this, rest: args }
      : next.find([...args.slice(0, at), ...args.slice(at + 1)]);
  }

  /** By its name, or by the beginning of it that no other has. */
  #findSubcommand(word: string): Command | undefined {
    const exact = this.commands.find(({ name }) => name === word);
    const abbreviated = this.listedCommands.filter(({ name }) => name.startsWith(word));
    return exact ?? (abbreviated.length === 1 ? abbreviated[0] : undefined);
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

/** Declares a command; its flags give the types of what `run` gets. */
export function command<F extends Flags = Flags, P extends Flags = Flags>(spec: CommandSpec<F, P>): Command {
  return new Command(spec as unknown as CommandSpec<Flags, Flags>);
}

/** Where the first argument is that is neither a flag nor a flag's value; -1 if there is none. */
export function firstPositionalIndex(args: readonly string[], set: FlagSet): number {
  for (let at = 0; at < args.length; at++) {
    const arg = args[at]!;
    if (arg === "--") return -1;
    if (set.consumesNextArg(arg)) at++;
    else if (arg !== "" && !arg.startsWith("-")) return at;
  }
  return -1;
}
