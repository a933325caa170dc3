/** The entry point of the Lab: creates the board and shows the app. */
import { mount } from 'svelte';
import './app.css';
import { Board } from './board/board';
import App from './panels/App.svelte';

export function openLab(target: HTMLElement): void {
  const board = new Board();
  mount(App, { target, props: { board } });
  void board.enter();
}
