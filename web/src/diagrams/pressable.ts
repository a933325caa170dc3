/** The attributes that make a shape a button, for pointers, keyboards and screen readers. Without `press`, it is a picture. */
export function pressable(label: string, action: string, press: (() => void) | undefined) {
  if (press === undefined) return { role: 'img', 'aria-label': label };
  return {
    role: 'button',
    tabindex: 0,
    'aria-label': label ? `${label}. ${action}` : action,
    onclick: press,
    onkeydown(event: KeyboardEvent) {
      if (event.key !== 'Enter' && event.key !== ' ') return;
      event.preventDefault();
      press();
    },
  };
}
