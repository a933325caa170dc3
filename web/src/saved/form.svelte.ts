/** The fields of a screen such as the editor, which are saved as they change. */
import { untrack } from 'svelte';
import type { Summary } from './entry';
import type { Keeper } from './keeper.svelte';

export type Fields = Record<string, string | boolean>;

export class SavedForm<Values extends Fields> {
  values: Values;
  private hasStartedOver = false;

  private constructor(
    readonly keeper: Keeper,
    private readonly initial: Values,
  ) {
    this.values = $state({ ...initial });
  }

  /** Opens the form as the visitor has left it at this address, or else with its initial values. */
  static async open<Values extends Fields>(keeper: Keeper, initial: Values): Promise<SavedForm<Values>> {
    const form = new SavedForm(keeper, initial);
    keeper.place = keeper.fragment;

    await keeper.resume<Values>((saved) => {
      const isWhole = Object.entries(initial).every(([name, value]) => typeof saved[name] === typeof value);
      if (!isWhole) throw new Error('a field is missing');
      form.values = saved;
    });
    return form;
  }

  get isChanged(): boolean {
    return Object.entries(this.initial).some(([name, value]) => this.values[name] !== value);
  }

  /** Saves each change for as long as the calling component lives. */
  saveChanges(describe: () => Omit<Summary, 'isBlank'>): void {
    $effect(() => {
      const values = { ...this.values };
      untrack(() => {
        const isBlank = !this.isChanged;
        // A blank form is saved only to take the place of an earlier one.
        if (!isBlank || this.keeper.id || this.hasStartedOver) this.keeper.save({ ...describe(), isBlank }, values);
      });
    });
  }

  /** Returns to the initial values. The present ones stay under Runs. */
  startOver(): void {
    this.keeper.leave();
    this.hasStartedOver = true;
    this.values = { ...this.initial };
  }
}
