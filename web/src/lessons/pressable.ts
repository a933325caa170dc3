/** The attributes that make a shape on the stage a button, for pointers, keyboards and screen readers. */
export function pressable(label: string, press: () => void) {
  return {
    role: 'button',
    tabindex: 0,
    'aria-label': label,
    onclick: press,
    onkeydown(event: KeyboardEvent) {
      if (event.key !== 'Enter' && event.key !== ' ') return;
      event.preventDefault();
      press();
    },
  };
}
