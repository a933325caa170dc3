/** The question that the console asks before it deletes or discards something. `Confirmation.svelte` shows it. */

export interface Question {
  title: string;
  /** What would be lost. */
  text: string;
  /** The label of the button that goes ahead. */
  action: string;
}

class Confirmation {
  question = $state.raw<Question | null>(null);
  #settle: (isConfirmed: boolean) => void = () => {};

  /** Whether the user confirms. */
  ask(question: Question): Promise<boolean> {
    this.answer(false);
    this.question = question;
    return new Promise((resolve) => {
      this.#settle = resolve;
    });
  }

  answer(isConfirmed: boolean): void {
    this.question = null;
    this.#settle(isConfirmed);
  }
}

export const confirmation = new Confirmation();
