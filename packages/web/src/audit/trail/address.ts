/** The addresses of nodes and trails as people type or copy them, and what to do about one that does not answer. */

/** The URL without the page, the fragment and the query of a copied link, and with `https://` if it has no scheme. */
export function addressOf(typed: string): URL | undefined {
  const text = typed.trim()
  const url = URL.parse(text.includes('://') ? text : `https://${text}`)
  if (url === null || !/^https?:$/.test(url.protocol)) return undefined
  url.hash = url.search = ''
  url.pathname = url.pathname.replace(/[^/]*\.html$/, '')
  return url
}

/** The address in the field. If it has none, the browser says so at the field. */
export function addressIn(input: HTMLInputElement): URL | undefined {
  const url = addressOf(input.value)
  if (url === undefined) refuse(input, 'Enter an address such as https://node.example.org:7443.')
  return url
}

/** The message goes with the next edit, because it would block the form for ever. */
export function refuse(input: HTMLInputElement, message: string): void {
  input.setCustomValidity(message)
  input.reportValidity()
  input.addEventListener('input', () => input.setCustomValidity(''), { once: true })
}

/** A browser does not tell a page whether a certificate is the cause. */
export function silenceHint(address: string): string {
  const { protocol, host, origin } = new URL(address)
  return protocol === 'http:'
    ? `A node answers only over TLS, so try https://${host}.`
    : `If the server has a self-signed certificate, as nodes do by default, open ${origin}/ in this browser once, and accept the certificate.`
}
