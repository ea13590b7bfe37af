/** The switch that reveals the secret of the open key. */
import { Icon } from "../ui/icon.js";

export interface Secrecy {
  readonly isRevealed: boolean;
  setRevealed(isRevealed: boolean): void;
}

export function RevealButton({ secrecy: { isRevealed, setRevealed } }: { secrecy: Secrecy }) {
  return (
    <button type="button" onClick={() => setRevealed(!isRevealed)}>
      <Icon name={isRevealed ? "lock" : "eye"} /> {isRevealed ? "Mask secret" : "Reveal secret"}
    </button>
  );
}
