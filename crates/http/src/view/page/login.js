// The login, if the broker is secured.
import { session } from './api.js';
import { element, heading, input, problem, valuesOf } from './elements.js';

/** @type {(text: string) => string} */
const base64 = text => btoa(String.fromCharCode(...new TextEncoder().encode(text)));

/** @type {(tryLogin: () => void) => Content[]} */
export function loginForms(tryLogin) {
  /** @type {(fields: Content, header: (values: Values) => string) => HTMLElement} */
  const form = (fields, header) => element('form', {
    class: 'card login',
    onsubmit: event => {
      event.preventDefault();
      Object.assign(session, { authorization: header(valuesOf(event.target)), loginProblem: undefined });
      tryLogin();
    },
  }, fields, element('button', { class: 'primary' }, 'Log in'));
  return [
    heading('Log in with your Kafka user'),
    !isSecureContext && problem('This connection is not encrypted: others on the network can read your password.'),
    element('div', { role: 'alert' }, session.loginProblem && problem(session.loginProblem)),
    form([
      input('user', 'User', { required: true, autocomplete: 'username' }),
      input('password', 'Password', { type: 'password', required: true, autocomplete: 'current-password' }),
    ], ({ user, password }) => `Basic ${base64(`${user}:${password}`)}`),
    form([input('token', 'Or an OAuth token', { type: 'password', required: true, pattern: '[!-~]+' })], ({ token }) => `Bearer ${token}`),
  ];
}
